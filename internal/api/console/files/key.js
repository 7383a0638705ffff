// One key: its value as people read it, and what the store knows about it.
import { button, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { changed, count, lasting, leaseID, name, plain, size, toAddress, toQuery } from './text.js'
import { remove } from './edit.js'
import { edit, uneditable } from './editor.js'
import { leaving } from './route.js'
import { views } from './value.js'

// keyPane shows a key. close leaves it, and written is called after it was changed here.
export function keyPane(key, { close, written }) {
  const body = el('div', {})
  const actions = el('span', { class: 'actions' })
  let v = null
  // Editing is allowed and forbidden in the frame, while the key stays open.
  const offer = () => fill(actions, api.session.editing && v ? [button('Edit', change), button('Delete', () => remove(v, () => { close(); written() }))] : null)
  let reads = 0
  // No editor can be open while a value is read, because the response would replace it.
  const read = async () => {
    const mine = ++reads
    v = null
    offer()
    fill(body, el('p', { class: 'dim' }, 'Loading …'))
    try {
      const found = await api.value(key)
      if (mine !== reads) return
      v = found
      fill(body, facts(v), contents(v))
      offer()
    } catch (error) {
      if (mine === reads) fill(body, problem(error.status === 404 ? new Error('This key does not exist. If it was deleted, see its History.') : error))
    }
  }
  const change = () => {
    const why = uneditable(v)
    if (why) return fill(body, el('p', { class: 'note', role: 'alert' }, why), facts(v), contents(v))
    fill(actions)
    fill(body, edit(key, v, { saved: () => { read(); written() }, cancel: read }))
  }
  api.onEditing(body, () => body.querySelector('.editor') || offer())
  read()
  return [
    el('div', { class: 'title' }, button('← Tree', close, { class: 'quiet back' }), el('h2', {}, name(key)), actions,
      el('a', { class: 'button quiet', href: '#/history/' + toAddress(key) }, 'History'),
      el('a', { class: 'button quiet', href: '#/live/' + toAddress(key) }, 'Watch'), button('Copy name', () => copy(plain(key)), { class: 'quiet' }), button('Reload', leaving(read, body), { class: 'quiet' })),
    body,
  ]
}

const copy = text => navigator.clipboard?.writeText(text)

// facts lists the revisions, the size and the lease of a version.
function facts(v) {
  const fact = (title, ...value) => el('div', {}, el('dt', {}, title), el('dd', {}, value))
  return el('dl', { class: 'facts' },
    fact('Changed', changed(v.time, v.mod_revision)), fact('Mod revision', count(v.mod_revision)), fact('Create revision', count(v.create_revision)),
    fact('Version', count(v.version)), fact('Size', size(v.size)), v.lease === '0' ? null : fact('Lease', lease(v.lease)))
}

// lease shows how long a lease still lasts.
function lease(id) {
  const left = el('span', {})
  api.call('lease/timetolive', { ID: id }).then(l =>
    fill(left, Number(l.TTL ?? 0) > 0 ? ', expires in ' + lasting(l.TTL) : ', expired'), () => {})
  return [el('a', { class: 'name', href: '#/leases?q=' + leaseID(id) }, leaseID(id)), left]
}

// contents shows a value in the form that fits it best. The others are a click away.
export function contents(v) {
  const able = views(v)
  const place = el('div', {})
  const choose = view => fill(place, view.show())
  choose(able[0])
  return el('div', { class: 'contents' },
    el('div', { class: 'tools' },
      el('fieldset', { class: 'segments' }, el('legend', {}, 'Show the value as'), able.map((view, i) =>
        el('label', {}, el('input', { type: 'radio', name: 'view', checked: i === 0, onchange: () => choose(view) }), view.title))),
      el('a', { class: 'button', href: '/console/value?key=' + toQuery(v.key) + '&revision=' + v.mod_revision, download: '' }, 'Download')),
    v.size > v.value.length ? el('p', { class: 'note' }, 'Showing the first ' + size(v.value.length) + ' of ' + size(v.size) + '. Download has the whole value.') : null,
    place)
}
