// What keys have held, who has changed them, and how to put an old value back.
import { button, dialog, el, empty, fill, problem, row, table } from './dom.js'
import * as api from './api.js'
import { diff } from './diff.js'
import { put } from './edit.js'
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
  }, el('label', { class: 'wide' }, el('span', {}, 'Key, or the beginning of keys'), key),
  el('fieldset', { class: 'segments' }, el('legend', {}, 'Which versions'), [['key', 'This key'], ['all', 'With this prefix'], ['deleted', 'Deleted']].map(([value, title]) =>
    el('label', {}, el('input', { type: 'radio', name: 'which', value, checked: value === which, onchange: () => form.requestSubmit() }), title))),
  el('button', {}, 'Show'))
  if (address || which !== 'key') list(place, fromAddress(address), which)
  else fill(place, empty('Which key?', 'Type a key, or the beginning of keys. An empty beginning shows the latest changes of all.'))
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

const keysOf = (key, which) => which === 'key' ? { key: btoa(key) } : range(key)

async function list(place, key, which) {
  const columns = [which === 'key' ? null : ['Key', 'main'], ['When'], ['What', 'what'], ['Size', 'number'], ['Revision', 'number'], ['Who', which === 'key' ? 'main' : null], ['']]
  const whole = table(columns)
  const rows = whole.querySelector('tbody')
  const end = el('div')
  const gone = new Set() // keys whose latest version was seen
  let deletion // the newest one of a key that is still gone
  const read = async after => {
    const answer = await ask({ ...keysOf(key, which), limit: pageSize, ...after })
    for (const v of answer.versions) {
      const latest = !gone.has(v.key)
      gone.add(v.key)
      if (v.deleted && latest) deletion ??= v
      if (which !== 'deleted' || v.deleted && latest) rows.append(version(columns, v))
    }
    const last = answer.versions.at(-1)
    fill(end,
      rows.childElementCount ? null : empty(which === 'deleted' ? 'No deleted key was found so far.' : 'Nothing is known of this key.'),
      which === 'deleted' && deletion ? el('p', { class: 'dim' }, 'This brings back those that were there before the newest deletion: ', el('code', {}, undelete(key, deletion))) : null,
      which === 'key' && deletion ? el('p', { class: 'dim' }, 'This brings back its last value: ', el('code', {}, undelete(key))) : null,
      answer.more ? button('Show older changes', () => read({ revision: last.revision, after: btoa(last.key) })) : null,
      !answer.more && answer.missing ? el('p', { class: 'dim' }, 'Complete from revision ' + count(answer.first) + ' on. ', shown(answer.missing)) : null)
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
  return parts.some(Boolean) ? shown(parts.filter(Boolean).join(', ')) : el('span', { class: 'dim' }, 'not noted')
}

// compare shows a version beside the one before it, and beside what is stored now.
const compare = v => dialog('Revision ' + v.revision, close => {
  const place = el('div', {}, el('p', { class: 'dim' }, 'Reading …'))
  const read = async () => {
    const older = await ask({ key: btoa(v.key), values: true, limit: '2', revision: String(BigInt(v.revision) + 1n) })
    const [self, before] = older.versions
    const now = await api.value(v.key).catch(error => {
      if (error.status !== 404) throw error
      return null
    })
    if (self?.revision !== v.revision) throw new Error('This version is not known any more: it was compacted.')
    // After a deletion, what can be put back is the value before it.
    const kept = self.deleted ? before : self
    const same = kept && now && now.value === kept.value && now.size === kept.value.length
    fill(place,
      el('h3', {}, before ? 'What it changed' : 'What it wrote'), difference(before, self),
      same || !kept ? el('p', { class: 'dim' }, same ? 'This is what the key holds now.' : 'The value before is not known any more.')
        : [el('h3', {}, 'What changes if it is put back'), difference(now, kept)],
      kept?.lease && !now ? el('p', {}, 'This value had a lease. If you put it back here it has none, and stays until somebody deletes it.') : null,
      el('div', { class: 'tools' }, api.session.editing && kept && !same ? button('Put it back', async () => {
        try {
          if (!await put(v.key, now?.mod_revision ?? '0', kept.value)) throw new Error('Somebody has changed the key meanwhile. Nothing was saved. Compare again.')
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

// difference shows two versions side by side if they are texts. null stands for no key.
function difference(a, b) {
  const stored = [a, b].map(v => v?.deleted ? null : v)
  if (stored.some(v => v && kindOf(v.value))) return yamlDiff(...stored)
  const texts = [a, b].map(v => !v || v.deleted ? undefined : v.value.length > maxShownBytes ? null : utf8(v.value))
  if (texts.includes(null)) return el('p', {}, 'Before: ' + size(a?.size) + '. After: ' + size(b?.size) + '. The values are no texts, or too large to be compared here.')
  return diff(...texts)
}
