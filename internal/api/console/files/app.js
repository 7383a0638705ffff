// The frame of all pages: who is signed in, the list of pages, and the one that the address names.
import { button, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { backups } from './backups.js'
import { cluster } from './cluster.js'
import { healthBanner, healthMark } from './health.js'
import { history } from './history.js'
import { keys } from './keys.js'
import { leases } from './leases.js'
import { live } from './live.js'
import { load } from './load.js'
import { overview } from './overview.js'
import { leaving, mayLeave, onNavigate } from './route.js'
import { space } from './space.js'
import { users } from './users.js'

// Each page is made by a function of what follows its name in the address. It returns an element, or an element and a function that is
// called when the page is left.
const pages = [
  ['overview', 'Overview', overview],
  ['keys', 'Keys', keys],
  ['live', 'Live', live],
  ['history', 'History', history],
  ['cluster', 'Cluster', cluster],
  ['load', 'Load', load],
  ['space', 'Space', space],
  ['leases', 'Leases', leases],
  ['users', 'Users', users],
  ['backups', 'Backups', backups],
]

const main = el('main', { id: 'main', tabindex: '-1' })
const bar = el('header')
// In a narrow window, this button names the page, and opens the rest of the header.
const menu = button('Menu', () => expandMenu(menu.ariaExpanded !== 'true'), { class: 'menu', 'aria-expanded': 'false' })
let leave = () => {}
let shownPage = ''
let shownTo = null // the user whom the page was made for; null before there is one

/** @param {boolean} expanded */
function expandMenu(expanded) {
  menu.ariaExpanded = String(expanded)
}

// offered returns the pages of this session. One that began without a quorum has only the overview.
const offered = () => api.session.outage ? pages.slice(0, 1) : pages

// address returns the name of the page and what follows it.
function address() {
  const [, name, rest] = /^#\/?([a-z]*)\/?(.*)$/s.exec(location.hash) ?? []
  return offered().some(p => p[0] === name) ? [name, rest] : [pages[0][0], '']
}

function show() {
  if (api.session.signIn) return
  document.querySelectorAll('dialog').forEach(d => d.close())
  leave()
  const [name, rest] = address()
  const [, title, make] = pages.find(p => p[0] === name)
  document.title = title + ' – ' + api.session.member + ' – Holdfast'
  const [page, left] = [make(rest)].flat()
  leave = left ?? (() => {})
  fill(main, page)
  if (shownPage && shownPage !== name) {
    main.focus({ preventScroll: true }) // a long page would push the header out of view
    scrollTo(0, 0)
  }
  shownPage = name
  fill(menu, title).ariaLabel = 'Menu: ' + title
  mark()
}

// mark says in the list of pages which one is shown.
function mark() {
  for (const link of bar.querySelectorAll('nav a')) {
    if (link.hash === '#/' + shownPage) {
      link.setAttribute('aria-current', 'page')
      link.scrollIntoView({ block: 'nearest', inline: 'nearest' })
    } else link.removeAttribute('aria-current')
  }
}

function frame(s) {
  fill(bar,
    el('a', { class: 'skip', href: '#main', onclick: e => { e.preventDefault(); main.focus() } }, 'Skip to the page'),
    el('a', { class: 'brand', href: '#/', title: 'Member ' + s.id + ', Holdfast ' + s.version }, 'Holdfast ', el('span', { class: 'dim' }, s.member)),
    s.signIn ? null : [
      healthMark,
      menu,
      el('nav', { 'aria-label': 'Pages', onclick: () => expandMenu(false) },
        offered().map(([name, title]) => el('a', { href: '#/' + name }, title))),
      el('div', { class: 'who' },
        s.mayEdit ? toggle(s) : el('span', { class: 'dim', title: 'Start the member with --console=write to change data here.' }, 'Read-only'),
        s.user ? el('span', { class: 'user' }, s.user) : null,
        s.signed ? button('Sign out', leaving(api.signOut), { class: 'quiet' }) : null),
    ],
    el('a', { class: 'manual', href: '/console/manual/', target: '_blank' }, 'Manual'))
  mark()
}

// toggle switches editing on and off. A session begins without.
const toggle = s => button('Editing', async () => {
  await api.allowEditing(!s.editing)
  bar.querySelector('.switch').focus()
}, { role: 'switch', 'aria-checked': String(s.editing), class: 'switch', title: s.editing ? 'This session can change data' : 'This session is read-only' })

// signIn is a form for a user and a password.
function signIn(reason) {
  const user = el('input', { name: 'user', autocomplete: 'username', required: true, autocapitalize: 'none', spellcheck: 'false', value: shownTo ?? '' })
  const password = el('input', { name: 'password', type: 'password', autocomplete: 'current-password', required: true })
  const said = el('div', { 'aria-live': 'assertive' })
  const go = el('button', { class: 'first' }, 'Sign in')
  return el('form', {
    class: 'sign-in',
    onsubmit: async event => {
      event.preventDefault()
      if (go.getAttribute('aria-disabled')) return
      go.setAttribute('aria-disabled', 'true')
      fill(said)
      try {
        await api.signIn(user.value, password.value)
      } catch (error) {
        fill(said, problem(error.status === 401 ? new Error('No user has this name and password. Check both and try again.') : error))
        if (error.status === 401) password.value = ''
        password.focus()
      }
      go.removeAttribute('aria-disabled')
    },
  },
  el('h1', {}, 'Sign in'), el('p', { class: 'dim' }, reason), el('label', {}, 'User', user), el('label', {}, 'Password', password), said, go)
}

api.whenSession(s => {
  const above = document.querySelector('dialog.again')
  if (s.signIn && shownTo !== null && s.ended) {
    // What was being written stays below until the user is back.
    if (above) return
    const again = el('dialog', { class: 'again', 'aria-label': 'Sign in', oncancel: e => e.preventDefault(), onclose: () => again.isConnected && again.showModal() }, signIn(s.wasOutage ? 'The session for the outage has ended, usually because the quorum is back. Sign in again.'
      : 'Your session has ended. Sign in again to continue. Unsaved edits are kept.'))
    document.body.append(again)
    again.showModal()
    return
  }
  above?.remove()
  frame(s)
  if (s.signIn) {
    if (main.querySelector('.sign-in')) return // a request from before the sign-out has failed; the user may be typing
    leave()
    leave = () => {}
    shownTo = null
    document.title = 'Sign in – Holdfast'
    fill(main, signIn('With a user of this cluster.'))
    main.querySelector('input').focus()
    return
  }
  if (shownTo !== s.user) {
    shownTo = s.user
    mayLeave().then(yes => yes && show())
  } else if (shownPage === 'overview' && address()[0] !== shownPage) show() // the address named a page that had to wait for the quorum
  document.dispatchEvent(new Event('editing'))
})
onNavigate(show)
document.body.append(bar, healthBanner, main)
api.load().catch(error => fill(main, problem(error)))
