// The dialogs that create and delete keys. A deletion is a transaction on the revision that was shown.
import { button, dialog, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { edit, unchanged } from './editor.js'
import { ask, changeLabel, form, textField } from './form.js'
import { bytesOf, name, plain, plural, range } from './text.js'

/** @import { Revisions } from './undo.js' */

const listedNames = '12' // of those that Delete all takes

// newKey asks for the name of a key and its value.
export function newKey(prefix, done) {
  dialog('New key', close => {
    const field = el('input', { value: plain(prefix), required: true, autocapitalize: 'none', spellcheck: 'false', class: 'mono' })
    const place = el('div', {}, el('form', {
      onsubmit: event => {
        event.preventDefault()
        const key = bytesOf(field.value)
        fill(place, el('p', {}, name(key)), edit(key, null, { saved: write => { close(); done(write) }, cancel: close }))
      },
    }, el('label', {}, 'Key', field), el('div', { class: 'tools' }, el('button', { class: 'first' }, 'Next'), button('Cancel', close))))
    setTimeout(() => field.setSelectionRange(field.value.length, field.value.length))
    return place
  })
}

/** @param {string} revision */
const next = revision => String(BigInt(revision) + 1n)

/**
 * remove deletes the version of a key that was shown.
 * @param {import('./editor.js').Version} v
 * @param {(deletion: Revisions) => unknown} done
 */
export const remove = (v, done) => ask('Delete this key?', {
  body: el('p', {}, name(v.key)), label: 'Delete', danger: true, done, async go() {
    const key = btoa(v.key)
    const answer = await api.call('kv/txn', { compare: [unchanged(v.key, v.mod_revision)], success: [{ request_delete_range: { key } }], failure: [{ request_range: { key, count_only: true } }] })
    // If the key is gone already, an earlier attempt may have lost its response.
    if (!answer.succeeded && answer.responses[0].response_range.count) throw new Error('Not deleted. The key has changed since you opened it. Reload it first.')
    return { since: next(v.mod_revision), until: answer.header.revision }
  },
})

/**
 * covered lists the names directly under a prefix, because /app/db also covers /app/db-backup/.
 * @param {string} prefix
 * @param {string} delimiter
 */
async function covered(prefix, delimiter) {
  let level = {}
  await api.stream('browse/level', { prefix: btoa(prefix), delimiter: btoa(delimiter), limit: listedNames }, part => level = part)
  const open = delimiter && !prefix.endsWith(delimiter)
  return [
    open && el('p', { class: 'warning' }, 'The prefix does not end with ', name(delimiter), ', so it covers every name that begins like it.'),
    el('ul', { class: 'covered' }, (level.names ?? []).map(n => el('li', {}, name(prefix + atob(n.name ?? '')), n.below && ' and all below it')),
      level.more && el('li', { class: 'dim' }, 'and more')),
  ]
}

/**
 * removeAll deletes the keys with a prefix, after it has said which they are. The transaction deletes none if one has changed since.
 * @param {string} prefix
 * @param {string} delimiter
 * @param {(deletion: Revisions) => unknown} done
 */
export const removeAll = (prefix, delimiter, done) => dialog('Delete all keys with a prefix', close => {
  const place = el('div', {}, el('p', { class: 'dim' }, 'Counting …'))
  let undecided = '' // the first revision in which an attempt without an answer may have deleted the keys

  /** @type {(since: string, until: string) => void} */
  const finish = (since, until) => {
    close()
    done({ since: undecided || since, until })
  }

  /** @param {string} counted the revision of the count */
  async function deleteKeys(counted) {
    await api.startEditing()
    const { succeeded, responses, header } = await api.call('kv/txn', {
      compare: [{ ...range(prefix), target: 'MOD', result: 'LESS', mod_revision: next(counted) }], success: [{ request_delete_range: range(prefix) }],
    }).catch(error => {
      if (api.isUndecided(error)) undecided ||= next(counted)
      throw error
    })
    if (succeeded && (undecided || responses[0].response_delete_range.deleted)) return finish(header.revision, header.revision)
    await confirm(problem(new Error((undecided ? 'The earlier attempt may have deleted keys, which History lists. This one has deleted none' : 'Nothing was deleted')
      + ', because keys with this prefix have changed. Check the new count and confirm again.')))
  }

  /** @param {HTMLElement} [failed] */
  async function confirm(failed) {
    const [{ count: n = '0', header }, names] = await Promise.all([api.call('kv/range', { ...range(prefix), count_only: true }), covered(prefix, delimiter)])
    if (n === '0' && undecided) return finish(undecided, header.revision)
    if (n === '0') return fill(place, el('p', {}, 'No key has the prefix ', name(prefix), '.'), el('div', { class: 'tools' }, button('Close', close)))
    const field = textField({ class: 'mono' })
    fill(place, form({
      body: [failed, el('p', {}, el('strong', {}, plural(n, 'key')), n === '1' ? ' has the prefix ' : ' have the prefix ', name(prefix), '. All are deleted in one transaction.'),
        names, el('label', {}, 'Type the prefix to confirm', field)],
      submit: changeLabel(el('button', { class: 'danger' }), 'Delete ' + plural(n, 'key')), cancel: button('Cancel', close),
      async go() {
        if (bytesOf(field.value) !== prefix) throw new Error('This is not the prefix. Type it exactly as shown above.')
        await deleteKeys(header.revision)
      },
    }))
    field.focus()
  }

  confirm().catch(error => fill(place, problem(error), el('div', { class: 'tools' }, button('Close', close))))
  return place
})
