// What keys have held, who has changed them, and how to put an old value back.
import { button, dialog, el, empty, fill, problem, row, table } from './dom.js'
import * as api from './api.js'
import { diff } from './diff.js'
import { undoButton } from './edit.js'
import { put } from './editor.js'
import { kindOf, yamlDiff } from './kubernetes.js'
import { bytesOf, count, fromAddress, name, plain, range, shown, size, toAddress, utf8, when } from './text.js'

const pageSize = '100'
const maxShownBytes = 1 << 20 // of a version

// The address has the key, and after a question mark "all" for every key that begins with it, or "deleted" for those that are gone.
export function history(rest) {
  const [address, which = 'key'] = rest.split('?')
  const key = el('input', { type: 'search', value: plain(fromAddress(address)), autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false', placeholder: 'all keys' })
  const place = el('div', {})
  const form = el('form', {
    class: 'tools', onsubmit: event => {
      event.preventDefault()
      const chosen = form.querySelector(':checked').value
      location.hash = '#/history/' + toAddress(bytesOf(key.value)) + (chosen === 'key' ? '' : '?' + chosen)
    },
  }, el('label', { class: 'wide' }, el('span', {}, 'Key or prefix'), key),
  el('fieldset', { class: 'segments' }, el('legend', {}, 'Which versions'), [['key', 'This key'], ['all', 'Prefix'], ['deleted', 'Deleted keys']].map(([value, title]) =>
    el('label', {}, el('input', { type: 'radio', name: 'which', value, checked: value === which, onchange: () => form.requestSubmit() }), title))),
  el('button', {}, 'Show'))
  if (address || which !== 'key') list(place, fromAddress(address), which)
  else fill(place, empty('Type a key or a prefix.', 'Or see ', el('a', { href: '#/history/?all' }, 'the latest changes of all keys'), '.'))
  return el('section', { 'aria-label': 'History' }, form, place)
}

// ask returns versions of the keys, newest first, with what the last part of the answer says.
async function ask(body) {
  const answer = { versions: [] }
  await api.stream('history/versions', body, part => {
    answer.versions.push(...(part.versions ?? []).map(v => ({ ...v, key: atob(v.key ?? ''), value: atob(v.value ?? '') })))
    Object.assign(answer, { more: part.more, first: part.first, missing: part.missing })
  })
  return answer
}

// undelete is the command that brings back a key, or the keys with a prefix as they were before a deletion.
const undelete = (key, deletion) => 'holdfast undelete ' + (deletion ? '--prefix ' : '') +
  (key === '' ? "''" : /^[\w/.:][\w/.:-]*$/.test(key) ? key : deletion ? 'PREFIX' : 'KEY') + (deletion ? ' --at=' + (BigInt(deletion.revision) - 1n) : '')

/**
 * askDeleted has the member search for the deletions of keys that are still gone. It answers as ask does, and with the last change that it has read.
 * @param {object} body
 */
async function askDeleted(body) {
  const answer = await api.send('deleted', body)
  /** @param {{key?: string}} v */
  const decoded = v => ({ ...v, key: atob(v.key ?? '') })
  const versions = (answer.versions ?? []).map(decoded)
  return { ...answer, versions: versions.filter(v => v.deleted), last: versions.at(-1) }
}

const keysOf = (key, which) => which === 'key' ? { key: btoa(key) } : range(key)

async function list(place, key, which) {
  const columns = [which === 'key' ? null : ['Key', 'main'], ['Time'], ['Event', 'what'], ['Size', 'number'], ['Revision', 'number'], ['Changed by', which === 'key' ? 'main' : null], ['']]
  const whole = table(columns)
  const rows = whole.querySelector('tbody')
  const end = el('div')
  const gone = new Set() // keys whose latest version was seen
  let deletion // the newest one of a key that is still gone
  const read = async after => {
    const answer = await (which === 'deleted' ? askDeleted : ask)({ ...keysOf(key, which), limit: pageSize, ...after })
    for (const v of answer.versions) {
      const latest = !gone.has(v.key)
      gone.add(v.key)
      if (v.deleted && latest) deletion ??= v
      if (which !== 'deleted' || v.deleted && latest) rows.append(version(columns, v))
    }
    const last = answer.last ?? answer.versions.at(-1)
    fill(end,
      rows.childElementCount ? null : empty(which === 'deleted' ? answer.more ? 'No deleted keys among the latest changes.' : 'No deleted keys.' : 'No history found.'),
      which === 'deleted' && deletion ? el('p', { class: 'dim' }, 'To restore the keys that existed before the latest deletion: ', el('code', {}, undelete(key, deletion)),
        api.session.editing ? [' ', undoButton(key, deletion.revision, () => {})] : null) : null,
      which === 'key' && deletion ? el('p', { class: 'dim' }, 'To restore its last value: ', el('code', {}, undelete(key))) : null,
      answer.more ? button('Show older changes', () => read({ revision: last.revision, after: btoa(last.key) })) : null,
      !answer.more && answer.missing ? el('p', { class: 'dim' }, 'The history is complete from revision ' + count(answer.first) + '. ', shown(answer.missing)) : null)
  }
  fill(place, whole, end)
  try {
    await read({})
  } catch (error) {
    fill(place, problem(error))
  }
}

function version(columns, v) {
  const what = v.deleted ? 'deleted' : v.version === '1' ? 'created' : 'changed'
  return row(columns, [el('a', { href: '#/history/' + toAddress(v.key) }, name(v.key)), when(v.time), what, v.deleted ? '' : size(v.size), count(v.revision), who(v),
    button('Compare', () => compare(v), { class: 'quiet' })], { class: what })
}

// who says who has asked for a change, as far as that was noted.
function who(v) {
  if (v.cause) return shown(v.cause)
  const parts = [v.user, v.certificate && 'certificate ' + v.certificate, v.address && 'from ' + v.address, v.through && 'through the ' + v.through]
  return parts.some(Boolean) ? shown(parts.filter(Boolean).join(', ')) : el('span', { class: 'dim' }, 'not recorded')
}

// compare shows a version beside the one before it, and beside what is stored now.
const compare = v => dialog('Revision ' + v.revision, close => {
  const place = el('div', {}, el('p', { class: 'dim' }, 'Loading …'))
  const read = async () => {
    const older = await ask({ key: btoa(v.key), values: true, limit: '2', revision: String(BigInt(v.revision) + 1n) })
    const [self, before] = older.versions
    const now = await api.value(v.key).catch(error => {
      if (error.status !== 404) throw error
      return null
    })
    if (self?.revision !== v.revision) throw new Error('This revision has been compacted.')
    // After a deletion, what can be put back is the value before it.
    const kept = self.deleted ? before : self
    const same = kept && now && now.value === kept.value && now.size === kept.value.length
    fill(place,
      el('h3', {}, before ? 'Changes in this revision' : 'Value written'), difference(before, self),
      same || !kept ? el('p', { class: 'dim' }, same ? 'This is the current value.' : 'The earlier value has been compacted.')
        : [el('h3', {}, 'Changes if you restore it'), difference(now, kept)],
      kept?.lease && !now ? el('p', {}, 'This value had a lease. The restored key has none and does not expire.') : null,
      el('div', { class: 'tools' }, api.session.editing && kept && !same ? button('Restore this value', async () => {
        try {
          if (!await put(v.key, now?.mod_revision ?? '0', kept.value)) throw new Error('Not restored. The key has changed since this comparison. Compare again.')
          close()
          location.hash = '#/keys/?' + toAddress(v.key)
        } catch (error) {
          place.prepend(problem(error))
        }
      }, { class: 'first' }) : null, button('Close', close)))
  }
  read().catch(error => fill(place, problem(error)))
  return [el('p', {}, name(v.key)), place]
})

// difference shows the differences of two versions if they are whole texts. null stands for no key.
function difference(a, b) {
  const stored = [a, b].map(v => v?.deleted ? null : v)
  if (stored.some(v => v && kindOf(v.value))) return yamlDiff(...stored)
  const texts = [a, b].map(v => !v || v.deleted ? undefined : v.value.length > maxShownBytes || v.size > v.value.length ? null : utf8(v.value))
  if (texts.includes(null)) return el('p', {}, 'Before: ' + size(a?.size) + '. After: ' + size(b?.size) + '. The values are binary, or too large to compare here.')
  return diff(...texts)
}
