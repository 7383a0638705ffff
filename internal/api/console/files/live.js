// Changes of keys as they happen.
import { button, el, empty, fill, problem, row, table } from './dom.js'
import * as api from './api.js'
import { kindOf, yamlButton } from './kubernetes.js'
import { record } from './route.js'
import { bytesOf, count, fromAddress, name, plain, plural, shown, timeOfDay, toAddress, toQuery, utf8 } from './text.js'

const maxRows = 500
const pause = 1000 // ms before a lost connection is tried again

const columns = [['Key', 'main'], ['Value', 'value'], ['Event', 'what'], ['Revision', 'number'], ['Time']]

export function live(rest) {
  const whole = table(columns)
  const rows = whole.querySelector('tbody')
  const status = el('p', { class: 'dim', role: 'status' })
  const said = el('div')
  const prefix = el('input', { type: 'search', value: plain(fromAddress(rest)), placeholder: 'all keys', autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false' })
  const filter = el('input', { type: 'search', autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false' })
  const stop = button('Pause', () => paused ? open() : shut(true))
  const none = empty('No changes yet.', 'Puts and deletes under this prefix appear here as they happen.')
  let socket
  let timer
  let paused = false
  let last = '0' // the revision up to which changes were shown
  let seen = 0
  let leftOut = 0

  const passes = row => row.hidden = !(row.text.includes(filter.value))
  const tell = text => fill(status, text, seen || leftOut ? ' ' + plural(seen + leftOut, 'change') + ' so far' : '',
    leftOut ? ', ' + count(leftOut) + ' of them skipped because they came too fast.' : seen ? '.' : '')

  function open() {
    paused = false
    stop.textContent = 'Pause'
    fill(said)
    tell('Connecting …')
    const mine = socket = new WebSocket('/console/changes?prefix=' + toQuery(bytesOf(prefix.value)) + '&after=' + last)
    socket.onmessage = message => mine === socket && take(JSON.parse(message.data))
    socket.onclose = () => {
      if (mine !== socket || paused) return
      tell('Connection lost. Reconnecting …')
      timer = setTimeout(open, pause)
    }
  }

  // shut ends the watch. Going on later begins where it has ended.
  function shut(byHand) {
    clearTimeout(timer)
    paused = byHand
    const old = socket
    socket = null
    old?.close()
    if (byHand) {
      stop.textContent = 'Resume'
      tell('Paused. Resume continues from the same revision.')
    }
  }

  function take(news) {
    last = news.revision
    if (news.error) {
      shut(true)
      last = '0'
      fill(status, 'The watch has ended.')
      none.hidden = true
      return fill(said, problem(new Error(api.sentence(news.error))))
    }
    const time = timeOfDay(new Date())
    const made = (news.events ?? []).map(e => change(e, time))
    rows.prepend(...made.reverse())
    while (rows.childElementCount > maxRows) rows.lastChild.remove()
    seen += made.length
    leftOut += news.leftOut ?? 0
    none.hidden = seen > 0
    tell('Watching.')
  }

  function change(e, time) {
    const key = atob(e.key)
    const value = atob(e.value ?? '')
    const text = utf8(value, true)
    const what = e.deleted ? 'deleted' : e.version === '1' ? 'created' : 'changed'
    const made = row(columns, [el('a', { href: '#/keys/?' + toAddress(key) }, name(key)),
      kindOf(value) ? yamlButton({ ...e, key, value }) : text === null ? name(value.slice(0, 100)) : shown(text.slice(0, 200).replace(/\s+/g, ' ')), what, count(e.mod_revision), time], { class: what })
    made.text = plain(key)
    passes(made)
    return made
  }

  const begin = () => {
    shut(false)
    last = '0'
    seen = leftOut = 0
    rows.replaceChildren()
    none.hidden = false
    open()
  }
  prefix.addEventListener('change', () => {
    record('#/live/' + toAddress(bytesOf(prefix.value)))
    begin()
  })
  filter.addEventListener('input', () => [...rows.children].forEach(passes))
  begin()
  return [el('section', { 'aria-label': 'Live changes' },
    el('div', { class: 'tools' }, el('label', { class: 'wide' }, el('span', {}, 'Prefix'), prefix), el('label', { class: 'wide' }, el('span', {}, 'Name contains'), filter),
      stop, button('Clear', () => rows.replaceChildren())),
    status, said,
    whole,
    none), () => shut(false)]
}
