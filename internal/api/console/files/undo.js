// The buttons that take a change back. The member decides which deleted keys return: see package undo.
import { button, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { put, unchanged } from './editor.js'
import { name, plural, shellWord } from './text.js'

/** @typedef {{since: string, until: string}} Revisions the first and the last one whose deletions are undone */
/** @typedef {{key: string, range_end?: string}} Keys as requests have them */

/** @type {Record<string, string>} Why a key stays deleted, by its fate. */
export const reasons = { 'lease ended': 'the lease has ended', unknown: 'the last value was compacted',
  lock: 'the name ends in the lease, as with locks and elections (History restores such a value)' }

/**
 * undoButton returns a button that is offered while editing is on, and the place for its result. After a failure it can be pressed again.
 * @param {() => Promise<string>} undo returns what it has done
 * @param {(result: string | null) => unknown} done gets null after a failure, which may have changed some keys
 */
export function undoButton(undo, done) {
  const said = el('span', { role: 'status' })
  const made = button('Undo', async () => {
    fill(said, 'Undoing …')
    let result = null
    try {
      fill(said, result = await undo())
      made.remove()
    } catch (error) {
      fill(said, problem(error))
    }
    done(result)
  })
  api.onEditing(made, () => made.hidden = !api.session.editing)
  return [made, ' ', said]
}

/**
 * undelete brings back deleted keys, and says how many. It overwrites none.
 * @param {Keys} keys
 * @param {Revisions} revisions
 * @param {string[]} [unlisted] the fates of keys that the page has not shown, and does not mention now
 */
export async function undelete(keys, revisions, unlisted = []) {
  const { restored, existing, left, error } = await api.send('undelete', { ...keys, ...revisions })
  const others = Object.entries(left).filter(([fate]) => !unlisted.includes(fate))
    .map(([fate, n]) => ' Not restored, because ' + reasons[fate] + ': ' + plural(n, 'key') + '.')
  const result = 'Restored ' + plural(restored, 'key') + '.' + (existing ? ' Written again since, and left as they are: ' + plural(existing, 'key') + '.' : '') + others.join('')
  if (error) throw new Error(result + ' ' + api.sentence(error, true))
  return result
}

/**
 * unsave takes back the write of a value, unless the key has changed again.
 * @param {string} key
 * @param {string} revision of the write
 * @param {string | null} before the value that it has replaced; null if it has created the key
 */
export async function unsave(key, revision, before) {
  const undone = before !== null ? await put(key, revision, before)
    : (await api.call('kv/txn', { compare: [unchanged(key, revision)], success: [{ request_delete_range: { key: btoa(key) } }] })).succeeded
  if (!undone) throw new Error('The key has changed again, so nothing was written now. Its History has all values.')
  return before === null ? 'The key is deleted again.' : 'The earlier value is back.'
}

/**
 * undeleteCommand shows the command that brings back a key, or the keys with a prefix that were deleted from a revision on.
 * @param {string} key
 * @param {string} [since]
 */
export function undeleteCommand(key, since) {
  const word = shellWord(key)
  if (word === null) return ['No command can name ', name(key), '.']
  const flags = [since && '--since=' + since, api.session.flags]
  const words = key.startsWith('-') ? [...flags, '--', word] : [word, ...flags]
  return el('code', { class: 'command' }, ['holdfast undelete', since && '--prefix', ...words].filter(Boolean).join(' '))
}
