// The editor of a value: write, review, save, and merge if the key has changed meanwhile. A save is a transaction on the revision that was
// edited, so it never overwrites a change that the user has not seen.
import { button, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { diff, lineDiff } from './diff.js'
import { formatOf, fromEditor, toEditor } from './format.js'
import { isJSON, syntaxError } from './json.js'
import { merge } from './merge.js'
import { leaving, protect } from './route.js'
import { count, leaseID, plural, raw, shown, toQuery, utf8 } from './text.js'

/** @import { Format } from './format.js' */
/** @import { Choice, Conflict } from './merge.js' */

/**
 * A version of a key, as api.value returns it.
 * @typedef {{key: string, value: string, size: number, mod_revision: string, lease: string}} Version
 */

/**
 * What a save has done. before is null for a new key. It is undefined if the value was there already, so there may be nothing to undo.
 * @typedef {{key: string, revision: string, before?: string | null}} Write
 */

/**
 * uneditable returns why a value cannot be edited as text, or undefined.
 * @param {Version} v
 */
export function uneditable(v) {
  if (v.size > v.value.length) return 'This value is too large to edit here. Use “holdfast put”.'
  const text = utf8(v.value)
  if (text === null || /[\0-\x08\x0b\x0c\x0e-\x1f]/.test(text)) return 'This value is binary and cannot be edited here. Use “holdfast put”.'
  if (/\r/.test(text.replaceAll('\r\n', '')) || /\r\n/.test(text) && /(^|[^\r])\n/.test(text)) {
    return 'This value has mixed line endings, which a browser would change. Use “holdfast put”.'
  }
}

/**
 * unchanged is the comparison of a transaction that a key still has a revision.
 * @param {string} key
 * @param {string} revision "0" if the key must not exist
 */
export const unchanged = (key, revision) => revision === '0'
  ? { key: btoa(key), target: 'CREATE', result: 'EQUAL', create_revision: '0' }
  : { key: btoa(key), target: 'MOD', result: 'EQUAL', mod_revision: revision }

/**
 * put writes a value if the key still has a revision, and returns the new revision, or else null. The key keeps its lease.
 * @param {string} key
 * @param {string} revision
 * @param {string} value bytes
 */
export async function put(key, revision, value) {
  const answer = await api.call('kv/txn', {
    compare: [unchanged(key, revision)], success: [{ request_put: { key: btoa(key), value: btoa(value), ignore_lease: revision !== '0' } }],
  })
  return answer.succeeded ? answer.header.revision : null
}

/** @type {[keyof Format, string][]} */
const traits = [['oneLine', 'JSON on one line'], ['crlf', 'CRLF line endings'], ['bom', 'Byte order mark'], ['finalNewline', 'Final newline']]

/** @param {Version | null} v */
const textOf = v => v ? utf8(v.value) ?? '' : undefined

/**
 * edit returns an editor for the value of a key.
 * @param {string} key
 * @param {Version | null} base the version that was shown; null for a new key
 * @param {{saved: (write: Write) => unknown, cancel: () => unknown}} exits
 */
export function edit(key, base, { saved, cancel }) {
  const place = el('div', { class: 'editor' })
  const field = el('textarea', { 'aria-label': 'Value', value: toEditor(textOf(base) ?? ''), spellcheck: 'false', autocapitalize: 'none' })
  let format = formatOf(textOf(base) ?? '')
  let model = textOf(base) // the stored value whose format is kept; a new key is saved as it is typed
  let done = false
  const value = () => model === undefined ? field.value : fromEditor(field.value, format, model)
  let wasJSON = isJSON(field.value)
  const invalid = () => wasJSON ? syntaxError(field.value) : ''
  const cancelButton = () => button('Cancel', leaving(cancel, place))
  protect(place, () => !done && value() !== (textOf(base) ?? ''))

  /** @param {string} [news] */
  function write(news) {
    const status = el('p', { class: 'bad', role: 'status' })
    field.oninput = () => fill(status, invalid() && 'Invalid JSON: ' + invalid())
    field.oninput()
    field.rows = Math.min(20, Math.max(6, field.value.split('\n').length + 1))
    const own = formatOf(model ?? '')
    const options = model === undefined ? null : el('fieldset', { class: 'options' }, el('legend', {}, 'Save with'),
      traits.filter(([trait]) => own[trait] || format[trait] || trait === 'finalNewline').map(([trait, title]) => el('label', { class: 'check' },
        el('input', { type: 'checkbox', checked: format[trait], onchange: () => format = { ...format, [trait]: !format[trait] } }), title)))
    fill(place, news && el('p', { class: 'note', role: 'status' }, news), field, status, options, el('div', { class: 'tools' },
      button('Review the change', () => value() === textOf(base) ? fill(status, 'The text is the same as the stored value.') : review(), { class: 'first' }), cancelButton()))
    queueMicrotask(() => field.focus())
  }

  async function review() {
    // The member parses YAML. If it does not answer, saving will say so.
    const { error: notYAML } = wasJSON ? {} : await api.send('yaml', { key: btoa(key), before: textOf(base) ?? '', after: value() }).catch(() => ({}))
    const said = el('div', { 'aria-live': 'assertive' })
    const save = button('Save', async () => {
      fill(said)
      others.forEach(b => b.disabled = true) // what is typed now would not be in the transaction
      try {
        await api.startEditing()
        await store()
      } catch (error) {
        fill(said, problem(error), el('p', { class: 'dim' }, 'Your text is still here. It is safe to save again.'))
      }
      others.forEach(b => b.disabled = false)
    }, { class: 'first' })
    const others = [button('Back to the text', () => write()), cancelButton()]
    fill(place, el('h3', {}, base ? 'Changes to save' : 'Value to save'), diff(textOf(base), value()),
      invalid() ? el('p', { class: 'problem' }, 'The value was JSON, and your text is not: ' + invalid()) : null,
      notYAML ? el('p', { class: 'problem' }, 'The value is meant to be YAML, and your text is not: ', shown(notYAML)) : null,
      base && base.lease !== '0' ? el('p', { class: 'dim small' }, 'The key keeps its lease ' + leaseID(base.lease) + '.') : null,
      said, el('div', { class: 'tools' }, save, others))
    // A session that has replaced an expired one is read-only.
    api.onEditing(save, () => fill(save, !api.session.editing ? 'Turn on editing and save' : invalid() ? 'Save invalid JSON' : notYAML ? 'Save invalid YAML' : 'Save'))
    save.focus()
  }

  async function store() {
    const bytes = raw(value())
    const revision = await put(key, base?.mod_revision ?? '0', bytes)
    let made = { key, revision, before: base?.value ?? null }
    if (!revision) {
      const theirs = await api.value(key).catch(error => {
        if (error.status !== 404) throw error
        return null
      })
      // An earlier attempt may have succeeded although its response was lost.
      if (theirs?.value !== bytes || theirs.size !== bytes.length) return theirs ? changedMeanwhile(theirs) : deletedMeanwhile()
      made = { key, revision: theirs.mod_revision }
    }
    done = true
    saved(made)
  }

  /** @type {(what: string, ...parts: unknown[]) => void} */
  function notSaved(what, ...parts) {
    const alert = el('p', { class: 'problem', role: 'alert', tabindex: '-1' }, 'Not saved. ' + what)
    fill(place, alert, parts)
    alert.focus()
  }

  const myChanges = () => [el('h3', {}, 'Your changes'), diff(textOf(base), value())]

  function deletedMeanwhile() {
    const leased = base && base.lease !== '0'
    notSaved('The key was deleted after you opened it' + (leased ? ', or its lease expired.' : '.'), myChanges(),
      leased ? el('p', { class: 'note' }, 'If you create it again, it has no lease and does not expire.') : null,
      el('div', { class: 'tools' }, button('Create it again', () => { base = null; review() }), button('Back to the text', () => write()), cancelButton()))
  }

  /** @param {Version} theirs */
  function changedMeanwhile(theirs) {
    const what = base ? 'Somebody changed this key after you opened it, at revision ' + count(theirs.mod_revision) + '.' : 'This key already exists.'
    const stored = textOf(theirs) ?? ''
    const ways = [button('Back to the text', () => write()), cancelButton()]
    if (uneditable(theirs)) {
      return notSaved(what, el('p', {}, 'Your changes cannot be merged with the stored value. ', uneditable(theirs), ' ',
        el('a', { href: '/console/value?key=' + toQuery(key) + '&revision=' + theirs.mod_revision, download: '' }, 'Download it')), myChanges(), el('div', { class: 'tools' }, ways))
    }
    /** @type {Choice[]} */
    const choices = []
    const attempt = () => merge(textOf(base), { text: field.value, format }, stored, choices)
    const { conflicts } = attempt()
    const go = button('Edit yours on top of theirs', () => {
      const merged = attempt()
      if (merged.text === null) return
      field.value = merged.text
      format = merged.format
      model = stored
      wasJSON = isJSON(toEditor(stored))
      base = theirs
      write('Your changes are merged into revision ' + count(theirs.mod_revision) + '. Nothing is saved until you review and save.')
    }, { class: 'first' })
    const left = el('span', { class: 'dim', role: 'status' })
    const update = () => {
      const open = conflicts.filter((_, i) => !choices[i]).length
      go.disabled = open > 0
      fill(left, open ? plural(open, 'conflict') + ' to decide' : null)
    }
    update()
    const sides = [el('h3', {}, 'Their changes'), diff(textOf(base), stored), myChanges()]
    notSaved(what, conflicts.length ? [
      el('p', {}, 'You both changed ', conflicts.length === 1 ? 'the same place' : count(conflicts.length) + ' places', '. Choose what to keep. All other changes are merged.'),
      conflicts.map((conflict, i) => question(conflict, i, choice => { choices[i] = choice; update() })),
      el('details', {}, el('summary', {}, 'All changes of both sides'), sides),
    ] : [el('p', {}, 'The changes do not conflict. Both are kept when you continue.'), sides], el('div', { class: 'tools' }, go, ways, left))
  }

  write()
  return place
}

/**
 * question shows both sides of a conflict, each compared with the original. Neither is chosen at first.
 * @param {Conflict} conflict
 * @param {number} index
 * @param {(choice: Choice) => void} chosen
 */
function question({ where, base, mine, theirs, both }, index, chosen) {
  /** @param {string} [text] */
  const change = text => lineDiff(base?.split('\n') ?? [], text?.split('\n') ?? []) ?? el('p', { class: 'dim' }, 'Nothing is added here. This side changed, moved or deleted the same text elsewhere.')
  /** @type {(choice: Choice, title: string, body?: HTMLElement) => HTMLElement} */
  const option = (choice, title, body) => el('div', { class: 'option' },
    el('label', { class: 'check' }, el('input', { type: 'radio', name: 'conflict' + index, onchange: () => chosen(choice) }), title), body)
  return el('fieldset', { class: 'conflict' }, el('legend', {}, 'Conflict in ', el('span', { class: 'name' }, shown(where))),
    option('theirs', 'Keep theirs', change(theirs)), option('mine', 'Keep yours', change(mine)), both ? option('both', 'Keep both, theirs first') : null)
}
