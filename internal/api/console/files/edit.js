// The dialogs that create and delete keys. A deletion is a transaction on the revision that was shown.
import { button, dialog, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { edit, unchanged } from './editor.js'
import { ask } from './form.js'
import { bytesOf, name, plain, plural, range } from './text.js'

// newKey asks for the name of a key and its value.
export function newKey(prefix, done) {
  dialog('New key', close => {
    const field = el('input', { value: plain(prefix), required: true, autocapitalize: 'none', spellcheck: 'false', class: 'mono' })
    const place = el('div', {}, el('form', {
      onsubmit: event => {
        event.preventDefault()
        const key = bytesOf(field.value)
        fill(place, el('p', {}, name(key)), edit(key, null, { saved: () => { close(); done(key) }, cancel: close }))
      },
    }, el('label', {}, 'Key', field), el('div', { class: 'tools' }, el('button', { class: 'first' }, 'Next'), button('Cancel', close))))
    setTimeout(() => field.setSelectionRange(field.value.length, field.value.length))
    return place
  })
}

/**
 * remove deletes the version of a key that was shown.
 * @param {import('./editor.js').Version} v
 * @param {() => unknown} done
 */
export const remove = (v, done) => ask('Delete this key?', {
  body: el('p', {}, name(v.key)), label: 'Delete', danger: true, done, async go() {
    const answer = await api.call('kv/txn', { compare: [unchanged(v.key, v.mod_revision)], success: [{ request_delete_range: { key: btoa(v.key) } }] })
    if (!answer.succeeded) throw new Error('Not deleted. The key has changed since you opened it. Reload it first.')
  },
})

// removeAll deletes the keys with a prefix, after it has said how many there are. The transaction deletes none if one has changed since.
// done gets the prefix and the revision of the deletion.
export function removeAll(prefix, done) {
  dialog('Delete all keys with a prefix', close => {
    const place = el('div', {}, el('p', { class: 'dim' }, 'Counting …'))
    const confirm = async failed => {
      const found = await api.call('kv/range', { ...range(prefix), count_only: true })
      const field = el('input', { autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false', class: 'mono' })
      const said = el('div', { 'aria-live': 'assertive' }, failed)
      const go = async event => {
        event.preventDefault()
        if (bytesOf(field.value) !== prefix) return fill(said, problem(new Error('This is not the prefix. Type it exactly as shown above.')))
        try {
          const answer = await api.call('kv/txn', {
            compare: [{ ...range(prefix), target: 'MOD', result: 'LESS', mod_revision: String(BigInt(found.header.revision) + 1n) }],
            success: [{ request_delete_range: range(prefix) }],
          })
          if (!answer.succeeded) return confirm(problem(new Error('Nothing was deleted, because keys with this prefix have changed. Check the new count and confirm again.')))
          close()
          done(prefix, answer.header.revision)
        } catch (error) {
          fill(said, problem(error))
        }
      }
      const n = found.count ?? '0'
      if (n === '0') return fill(place, el('p', {}, 'No key has the prefix ', name(prefix), '.'), el('div', { class: 'tools' }, button('Close', close)))
      fill(place, el('form', { onsubmit: go },
        el('p', {}, el('strong', {}, plural(n, 'key')), n === '1' ? ' has the prefix ' : ' have the prefix ', name(prefix), '. All are deleted in one transaction.'),
        el('label', {}, 'Type the prefix to confirm', field), said,
        el('div', { class: 'tools' }, el('button', { class: 'danger' }, 'Delete ' + plural(n, 'key')), button('Cancel', close))))
      field.focus()
    }
    confirm().catch(error => fill(place, problem(error)))
    return place
  })
}

const undoKeys = 32 // in a transaction
const undoBytes = 512 << 10

/**
 * undoButton returns a button that brings back the keys with a prefix as they were before a revision. It leaves a key that exists, and one
 * that had a lease, so it can be pressed again after a failure.
 * @param {string} prefix
 * @param {string} revision
 * @param {() => unknown} done
 */
export function undoButton(prefix, revision, done) {
  const said = el('span', { role: 'status' })
  const undo = button('Undo', async () => {
    let restored = 0
    let leased = 0
    const summary = () => 'Restored ' + plural(restored, 'key') + '.' + (leased ? ' Not restored, because of a lease: ' + plural(leased, 'key') + '.' : '')
    undo.disabled = true
    try {
      for (let from = range(prefix).key, more = true; more;) {
        const { kvs = [], more: rest } = await api.call('kv/range', { ...range(prefix), key: from, revision: String(BigInt(revision) - 1n), limit: String(undoKeys) })
        let bytes = 0
        const batch = kvs.filter((kv, i) => (bytes += 2 * kv.key.length + (kv.value?.length ?? 0)) <= undoBytes || i === 0)
        const puts = batch.filter(kv => !kv.lease).map(({ key, value }) => ({ request_txn: { compare: [unchanged(atob(key), '0')], success: [{ request_put: { key, value } }] } }))
        const { responses = [] } = await api.call('kv/txn', { success: puts })
        restored += responses.filter(r => r.response_txn.succeeded).length
        leased += batch.length - puts.length
        more = rest || batch.length < kvs.length
        if (more) from = btoa(atob(batch.at(-1).key) + '\0')
        fill(said, summary())
      }
      undo.remove()
    } catch (error) {
      undo.disabled = false
      fill(said, summary(), problem(error))
    }
    done()
  })
  return [undo, ' ', said]
}
