// One key: its value as people read it, and what the store knows about it.
import { button, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { changed, count, lasting, leaseID, name, plain, size, toAddress, toQuery } from './text.js'
import { remove } from './edit.js'
import { edit, uneditable } from './editor.js'
import { leaving } from './route.js'
import { views } from './value.js'

/** @typedef {{title: () => string, choose: (title: string) => void}} View the form in which the user wants to see the value */

/**
 * keyPane shows a key.
 * @param {string} key
 * @param {object} page
 * @param {() => unknown} page.close leaves the key
 * @param {(write: import('./editor.js').Write) => unknown} page.saved
 * @param {(deletion: import('./undo.js').Revisions) => unknown} page.deleted
 * @param {View} page.view
 */
export function keyPane(key, { close, saved, deleted, view }) {
  const body = el('div', {})
  const actions = el('span', { class: 'actions' })
  let v = null
  // Editing is allowed and forbidden in the frame, while the key stays open.
  const offer = () => fill(actions, api.session.editing && v ? [button('Edit', change), button('Delete', () => remove(v, deleted))] : null)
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
      fill(body, facts(v), contents(v, view))
      offer()
    } catch (error) {
      if (mine === reads) fill(body, problem(error.status === 404 ? new Error('This key does not exist. If it was deleted, see its History.') : error))
    }
  }
  const change = () => {
    const why = uneditable(v)
    if (why) return fill(body, el('p', { class: 'note', role: 'alert' }, why), facts(v), contents(v, view))
    fill(actions)
    fill(body, edit(key, v, { saved: write => { read(); saved(write) }, cancel: read }))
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

// contents shows a value in the wanted form, or else in the one that fits it best. The others are a click away.
function contents(v, wanted) {
  const able = views(v)
  const place = el('div', {})
  const first = able.find(view => view.title === wanted.title()) ?? able[0]
  const choose = view => {
    wanted.choose(view === able[0] ? '' : view.title)
    fill(place, view.show())
  }
  fill(place, first.show())
  return el('div', { class: 'contents' },
    el('div', { class: 'tools' },
      el('fieldset', { class: 'segments' }, el('legend', {}, 'Show the value as'), able.map(view =>
        el('label', {}, el('input', { type: 'radio', name: 'view', checked: view === first, onchange: () => choose(view) }), view.title))),
      el('a', { class: 'button', href: '/console/value?key=' + toQuery(v.key) + '&revision=' + v.mod_revision, download: '' }, 'Download')),
    v.size > v.value.length ? el('p', { class: 'note' }, 'Showing the first ' + size(v.value.length) + ' of ' + size(v.size) + '. Download has the whole value.') : null,
    place)
}
