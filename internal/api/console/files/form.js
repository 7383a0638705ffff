// Dialogs that ask before they change something.
import { button, dialog, el, fill, problem } from './dom.js'
import { protect } from './route.js'

/**
 * ask opens a dialog with a form. It closes when go has succeeded, and otherwise shows the error.
 * @param {string} title
 * @param {object} how
 * @param {unknown} how.body the text and the fields
 * @param {string} how.label of the button
 * @param {boolean} [how.danger] the change destroys something, so Cancel has the focus
 * @param {() => Promise<unknown>} how.go
 * @param {() => unknown} how.done called after the dialog has closed
 */
export const ask = (title, { body, label, danger, go, done }) => dialog(title, close => {
  const said = el('div', { 'aria-live': 'assertive' })
  const submit = el('button', { class: danger ? 'danger' : 'first' }, label)
  let touched = false
  const form = el('form', {
    oninput: () => touched = true,
    onsubmit: async (/** @type {Event} */ event) => {
      event.preventDefault()
      if (submit.hasAttribute('aria-disabled')) return
      submit.setAttribute('aria-disabled', 'true')
      fill(said)
      try {
        await go()
      } catch (error) {
        return fill(said, problem(error))
      } finally {
        submit.removeAttribute('aria-disabled')
      }
      touched = false
      close()
      done()
    },
  }, body, said, el('div', { class: 'tools' }, submit, button('Cancel', close, { autofocus: danger })))
  protect(form, () => touched)
  return form
})

/**
 * textField makes a field for names and keys, which the browser must not correct or complete.
 * @param {object} [attributes]
 * @returns {HTMLInputElement}
 */
export const textField = attributes => el('input', { autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false', ...attributes })
