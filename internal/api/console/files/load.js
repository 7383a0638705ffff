// What the members are doing: the figures of this one in the last hour, and the keys that are written and read most.
import { el, empty, fill, problem, row, table } from './dom.js'
import * as api from './api.js'
import { graph } from './graph.js'
import { renew, repeat } from './repeat.js'
import { count, lasting, name, shown, size, timeOfDay, toAddress } from './text.js'

const [shortest, hour] = [300e3, 3600e3] // ms that the graphs show

const rate = n => n > 0 && n < 0.1 ? (60 * n).toFixed(1) + '/min' : (n < 10 ? n.toFixed(1) : count(Math.round(n))) + '/s'
const time = s => !s ? '–' : s < 0.001 ? Math.round(s * 1e6) + ' µs' : s < 1 ? (s * 1e3).toFixed(s < 0.01 ? 1 : 0) + ' ms' : s.toFixed(1) + ' s'
const whole = n => count(Math.round(n))

/** @import { Unit } from './graph.js' */

/** @type {(steps: [number, string][]) => Unit['tick']} scaled labels all ticks of an axis in the largest unit that fits its top. */
const scaled = steps => (n, top) => {
  const [factor, word] = steps.findLast(([factor]) => factor <= top) ?? steps[0]
  return Number((n / factor).toPrecision(6)) + word
}
const plainTick = scaled([[1, ''], [1e3, 'k'], [1e6, 'M']])

/** @type {Record<string, Unit>} */
const units = {
  rate: { name: 'per second', value: rate, tick: plainTick, least: 0.1 },
  latency: { name: '', value: time, tick: scaled([[1e-6, ' µs'], [1e-3, ' ms'], [1, ' s']]), least: 1e-5, sparse: true },
  cores: { name: 'cores', value: n => n.toFixed(2), tick: plainTick, least: 0.01 },
  bytes: { name: '', value: size, tick: scaled([[1, ' B'], [1e3, ' kB'], [1e6, ' MB'], [1e9, ' GB'], [1e12, ' TB']]), least: 1e3 },
  count: { name: '', value: whole, tick: plainTick, least: 1 },
}

/** @type {[string, Unit, string[][]][]} Each graph has a title, a unit and its lines: a label and a field of Point in browse.proto. */
const graphs = [
  ['Key-value requests', units.rate, [['ranges', 'ranges'], ['puts', 'puts'], ['txns', 'txns'], ['deletes', 'deletes']]],
  ['Read latency', units.latency, [['p50', 'read_p50'], ['p99', 'read_p99']]],
  ['Write latency', units.latency, [['p50', 'write_p50'], ['p99', 'write_p99']]],
  ['Watch events and other requests', units.rate, [['events', 'events'], ['lease requests', 'leases'], ['others', 'others']]],
  ['Watchers', units.count, [['watchers', 'watchers']]],
  ['WAL fsync latency', units.latency, [['p50', 'sync_p50'], ['p99', 'sync_p99']]],
  ['CPU', units.cores, [['in use', 'processors']]],
  ['Memory', units.bytes, [['process', 'memory']]],
  ['Database size', units.bytes, [['on disk', 'disk'], ['current keys and values', 'live']]],
]

export function load() {
  const said = el('div', { 'aria-live': 'polite' })
  const drawings = graphs.map(([title, unit, lines]) => graph(title, unit, lines, at => drawings.forEach(d => d.point(at))))
  const members = el('section', { 'aria-label': 'Members' })
  const busy = el('div', { class: 'halves' })
  const slow = el('section', { 'aria-label': 'Slowest requests' })
  const title = el('h2', {}, 'This member')
  let points = []
  const [, stop] = repeat(async () => {
    try {
      const [figures, busiest] = await Promise.all([
        api.call('browse/figures', { after: String(points.at(-1)?.time ?? 0) }), api.call('browse/busiest', { delimiter: btoa('/'), limit: '10' })])
      // Two calls may overlap, and then return the same points.
      points = [...points, ...(figures.points ?? []).map(p => ({ ...p, time: Number(p.time) })).filter(p => p.time > (points.at(-1)?.time ?? 0))]
      points = points.filter(p => p.time > points.at(-1).time - hour)
      const span = Math.min(hour, Math.max(shortest, points.at(-1)?.time - points[0]?.time || 0))
      title.textContent = 'Member ' + api.session.member + ', last ' + lasting(60 * Math.round(span / 60e3))
      drawings.forEach(d => d.draw(points, 1000 * (figures.seconds ?? 10), span))
      const all = busiest.members ?? []
      renew(members, all.length > 1 ? [el('h2', {}, 'All members'), now(all)] : null)
      renew(busy, ranked('Most written', busiest.written, busiest.written_seconds), ranked('Most read', busiest.read, busiest.read_seconds))
      renew(slow, slowest(busiest.slowest))
      fill(said)
    } catch (error) {
      fill(said, problem(error.status === 404 ? new Error('This version of Holdfast does not record its load.') : error))
    }
  })
  return [el('div', { class: 'page' }, said, el('section', { 'aria-label': 'Graphs' }, title, el('div', { class: 'graphs' }, drawings.map(d => d.element))), members, busy, slow), stop]
}

// now lists what each member did in its last seconds.
function now(all) {
  const columns = [['Member', 'main'], ['Reads', 'number'], ['Read p99', 'number'], ['Writes', 'number'], ['Write p99', 'number'], ['WAL fsync p99', 'number'], ['Memory', 'number'], ['Watchers', 'number']]
  return table(columns, all.map(m => {
    const who = [shown(m.name || 'not started yet'), BigInt(m.id).toString(16) === api.session.id ? el('span', { class: 'dim' }, ' (this one)') : null]
    if (m.silent) return el('tr', {}, el('th', { scope: 'row', class: 'main' }, who), el('td', { colspan: 7, class: 'bad' }, 'No response, so the lists below omit this member: ', shown(m.silent)))
    const p = m.now ?? {}
    return row(columns, [who, rate(p.ranges ?? 0), time(p.read_p99), rate((p.puts ?? 0) + (p.txns ?? 0) + (p.deletes ?? 0)), time(p.write_p99), time(p.sync_p99), size(p.memory), count(p.watchers ?? 0)])
  }))
}

function ranked(title, list = [], seconds) {
  const columns = [['Key or prefix', 'main'], ['Rate', 'number']]
  return el('section', { 'aria-label': title }, el('h2', {}, title, seconds ? el('span', { class: 'dim small' }, ' in the last ' + lasting(seconds < 90 ? seconds : 60 * Math.round(seconds / 60))) : null),
    list.length ? table(columns, list.map(b => {
      const key = atob(b.name ?? '')
      return row(columns, [el('a', { href: '#/keys/' + (b.below ? '' : '?') + toAddress(key) }, key ? name(key) : 'all keys'), rate(b.rate ?? 0)])
    })) : empty('None in this period.'))
}

function slowest(list = []) {
  if (!list.length) return null
  const columns = [['Request', 'main'], ['Duration', 'number'], ['Method'], ['Member'], ['Client'], ['Time']]
  return [el('h2', {}, 'Slowest requests'), table(columns, list.map(c => row(columns, [el('span', { class: 'name' }, shown((c.request ?? '').slice(0, 300))), time(c.seconds),
    shown((c.method ?? '').split('/').at(-1)), shown(c.member ?? ''), shown(c.client ?? ''), timeOfDay(new Date(Number(c.time)))])))]
}
