// Dialogs that ask before they change something.
import { button, dialog, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { protect } from './route.js'

/**
 * form makes a form that cannot be sent again while it waits for an answer. It shows the error of go above its buttons.
 * @param {object} how
 * @param {unknown} how.body the text and the fields
 * @param {HTMLElement} how.submit the button that sends it
 * @param {HTMLElement} [how.cancel]
 * @param {() => Promise<unknown>} how.go
 * @returns {HTMLFormElement}
 */
export function form({ body, submit, cancel, go }) {
  const said = el('div', { 'aria-live': 'assertive' })
  return el('form', {
    onsubmit: async (/** @type {Event} */ event) => {
      event.preventDefault()
      if (submit.hasAttribute('aria-disabled')) return
      submit.setAttribute('aria-disabled', 'true')
      fill(said)
      try {
        await go()
      } catch (error) {
        fill(said, problem(error))
      }
      submit.removeAttribute('aria-disabled')
    },
  }, body, said, cancel ? el('div', { class: 'tools' }, submit, cancel) : submit)
}

/**
 * changeLabel names the button of a change in a dialog. The dialog covers the switch Editing, so the button offers to turn it on.
 * @param {HTMLElement} made a button whose action begins with api.startEditing
 * @param {string} label
 */
export function changeLabel(made, label) {
  api.onEditing(made, () => fill(made, api.session.editing ? label : 'Turn on editing and ' + label[0].toLowerCase() + label.slice(1)))
  return made
}

/**
 * ask opens a dialog with a form. It closes when go has succeeded, and otherwise shows the error.
 * @param {string} title
 * @param {object} how
 * @param {unknown} how.body the text and the fields
 * @param {string} how.label of the button
 * @param {boolean} [how.danger] the change destroys something, so Cancel has the focus
 * @param {() => Promise<any>} how.go
 * @param {(result: any) => unknown} how.done called with the result of go, after the dialog has closed
 */
export const ask = (title, { body, label, danger, go, done }) => dialog(title, close => {
  let touched = false
  const made = form({
    body, submit: changeLabel(el('button', { class: danger ? 'danger' : 'first' }), label), cancel: button('Cancel', close, { autofocus: danger }),
    async go() {
      await api.startEditing()
      const result = await go()
      touched = false
      close()
      done(result)
    },
  })
  made.oninput = () => touched = true
  protect(made, () => touched)
  return made
})

/**
 * textField makes a field for names and keys, which the browser must not correct or complete.
 * @param {object} [attributes]
 * @returns {HTMLInputElement}
 */
export const textField = attributes => el('input', { autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false', ...attributes })
