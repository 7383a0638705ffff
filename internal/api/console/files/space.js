// The largest prefixes and values.
import { button, el, empty, fill, problem, row, table } from './dom.js'
import * as api from './api.js'
import { record } from './route.js'
import { bytesOf, count, fromAddress, name, plain, plural, progress, size, toAddress } from './text.js'

export function space(rest) {
  let stop = new AbortController()
  const prefix = el('input', { type: 'search', value: plain(fromAddress(rest)), placeholder: 'all keys', autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false' })
  const said = el('p', { class: 'dim', role: 'status' })
  const place = el('div', { class: 'halves' })
  const halt = button('Stop', () => stop.abort())
  const look = async () => {
    stop.abort()
    const mine = stop = new AbortController()
    const under = bytesOf(prefix.value)
    halt.hidden = false
    fill(place)
    fill(said, 'Scanning …')
    try {
      await api.stream('browse/largest', { prefix: btoa(under), delimiter: btoa('/'), limit: '20' }, part => {
        fill(said, part.exact ? 'Scanned all ' + plural(part.searched ?? 0, 'key') + '.' : 'Scanned ' + progress(part.searched, part.all) + ' so far.')
        fill(place, largest('Largest prefixes', part.prefixes, true), largest('Largest values', part.values, false))
      }, mine.signal)
    } catch (error) {
      if (mine !== stop) return
      fill(said, mine.signal.aborted ? [said.textContent, ' Stopped.'] : problem(error))
    }
    if (mine === stop) halt.hidden = true
  }
  look()
  return [el('section', { 'aria-label': 'Space' }, el('form', { class: 'tools', onsubmit: e => { e.preventDefault(); record('#/space/' + toAddress(bytesOf(prefix.value))); look() } },
    el('label', { class: 'wide' }, el('span', {}, 'Prefix'), prefix), el('button', {}, 'Scan'), halt), said, place), () => stop.abort()]
}

function largest(title, list = [], below) {
  const most = Number(list[0]?.bytes ?? 1)
  const columns = [[below ? 'Prefix' : 'Key', 'main'], below ? ['Keys', 'number'] : null, ['Size', 'number'], ['', 'share']]
  return el('section', { 'aria-label': title }, el('h2', {}, title), list.length ? table(columns, list.map(n => {
    const key = atob(n.name ?? '')
    const bar = el('div', { class: 'bar' })
    bar.style.width = 100 * Number(n.bytes ?? 0) / most + '%'
    return row(columns, [el('a', { href: '#/keys/' + (below ? '' : '?') + toAddress(key) }, name(key)), count(n.keys), size(n.bytes), bar])
  })) : empty('None.'))
}
