// The graphs of the whole cluster over a chosen period, with its events, and the clients of a selected part.
import { button, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { clientTable, slowTable } from './clients.js'
import { eventList, gapList, moment, readEvents } from './events.js'
import { graph } from './graph.js'
import { definitions, linesOf } from './graphs.js'
import { renew, repeat } from './repeat.js'
import { amend } from './route.js'

const [minute, hour] = [60e3, 3600e3]
/** @type {[string, number][]} */
const periods = [['10 minutes', 10 * minute], ['1 hour', hour], ['6 hours', 6 * hour], ['24 hours', 24 * hour],
  ['7 days', 168 * hour]]
const listedEvents = 30

/**
 * @typedef {object} View what the address bar keeps
 * @property {number} span ms that the graphs cover; 0 fits them to the records of the last hour
 * @property {number} at the time in their middle; 0 if they end now
 * @property {number} until the end of the event that began at that time; 0 without one
 * @property {string} member the only one that they show; empty for all
 */

/**
 * viewOf reads an address such as "span=600000&at=1767225600000".
 * @param {string} address
 * @returns {View}
 */
function viewOf(address) {
  const given = new URLSearchParams(address)
  const at = Math.min(Date.now(), Math.max(0, Math.round(Number(given.get('at')) || 0)))
  const until = at && Number(given.get('until')) > at ? Math.round(Math.min(Number(given.get('until')), at + 84 * hour)) : 0
  const fitting = at && periods.find(([, ms]) => ms >= 2 * (until - at))[1]
  const span = periods.find(([, ms]) => ms === Number(given.get('span')))?.[1] ?? fitting
  return { span, at, until, member: given.get('member') ?? '' }
}

/**
 * fittedSpan returns the ms that the graphs need for all points and events, from a minute to an hour.
 * @param {{time: number | string}[]} records
 * @param {number} until
 * @returns {number}
 */
export function fittedSpan(records, until) {
  const oldest = Math.min(...records.map(record => Number(record.time)))
  return Math.min(hour, Math.max(minute, until - oldest))
}

/**
 * details returns who caused the load between two times, and what happened then.
 * @param {number} since
 * @param {number} until
 */
async function details(since, until) {
  // What a period has brought is reported at its end, so the events reach a little further.
  const [load, story] = await Promise.all([
    api.call('browse/load', { since, until, limit: 10 }),
    readEvents({ since, until: until + 1000, limit: listedEvents })])
  return [
    el('h2', {}, `Clients from ${moment(Number(load.since ?? since))} to ${moment(Number(load.until ?? until))}`),
    gapList(load.gaps), clientTable(load),
    story.events.length > 0 && eventList(story.events),
    load.slowest && slowTable(load.slowest.slice(0, 3))]
}

/**
 * timeline returns the upper part of the page Load, and a function that ends its updates.
 * @param {string} address
 * @returns {[HTMLElement[], () => void]}
 */
export function timeline(address) {
  const view = viewOf(address)
  const said = el('div', { 'aria-live': 'polite' })
  const selection = el('section', { class: 'selection', 'aria-label': 'Selected period', hidden: true })
  const events = el('section', { 'aria-label': 'Events' })
  const drawings = definitions.map(d => graph(d.title, d.unit, d.lines,
    at => drawings.forEach(g => g.point(at)), select))
  const period = el('select', { onchange: () => change({ span: Number(period.value) }) },
    el('option', { value: 0 }, 'Up to 1 hour'),
    periods.map(([text, ms]) => el('option', { value: ms }, text)))
  const member = el('select', { onchange: () => change({ member: member.value }) })
  const now = button('Back to now', () => change({ at: 0 }))
  const requestedSpan = () => view.span || hour
  let drawnSpan = requestedSpan()
  let listsAll = false
  let [reads, selections, readAt] = [0, 0, 0] // the counters tell a late response from the latest one

  /** @param {Partial<View>} changes */
  function change(changes) {
    Object.assign(view, changes)
    if (!view.span) view.at = 0 // a fitted period ends now
    if (!view.at || 'at' in changes) view.until = 0
    amend('#/load/' + new URLSearchParams(Object.entries(view).filter(([, v]) => v).map(([k, v]) => [k, String(v)])))
    return read()
  }

  /** @type {(since: number, until: number) => Promise<void>} */
  async function select(since, until) {
    const own = ++selections
    drawings.forEach(d => d.highlight([since, until]))
    const content = await details(since, until).catch(problem)
    if (own !== selections) return
    const [, span] = periods.find(([, ms]) => ms >= until - since) ?? periods[periods.length - 1]
    const zoom = span < drawnSpan && button('Zoom in', () => change({ span, at: Math.round((since + until) / 2) }))
    const close = button('Close', () => {
      selection.hidden = true
      drawings.forEach(d => d.highlight(null))
    })
    fill(selection, el('div', { class: 'tools' }, zoom, close), content).hidden = false
  }

  async function read() {
    const own = ++reads
    const until = view.at ? Math.min(Date.now(), view.at + view.span / 2) : Date.now()
    const since = Math.max(0, until - requestedSpan())
    period.value = view.span
    now.hidden = !view.at
    try {
      const [load, story] = await Promise.all([
        api.call('browse/load', { since, until, points: 360 }), readEvents({ since, until })])
      if (own !== reads) return
      readAt = Date.now()
      draw(load, story, until)
    } catch (error) {
      fill(said, problem(error))
    }
  }

  /** @type {(load: Record<string, any>, story: Awaited<ReturnType<typeof readEvents>>, until: number) => void} */
  function draw(load, story, until) {
    /** @type {import('./graphs.js').MemberRecord[]} */
    const members = load.members ?? []
    if (document.activeElement !== member) {
      fill(member, el('option', { value: '' }, 'All members'),
        members.map(m => el('option', { value: m.name }, m.name)))
      member.value = view.member
    }
    const chosen = members.filter(m => !view.member || m.name === view.member)
    drawnSpan = view.span || fittedSpan([...members.flatMap(m => m.points ?? []), ...story.events], until)
    definitions.forEach((definition, i) => {
      const { lines, points } = linesOf(definition, chosen)
      drawings[i].draw(points, Number(load.step), drawnSpan, { lines, until, events: story.events })
    })
    fill(said, gapList(load.gaps), story.more && el('p', { class: 'dim' }, 'Only the newest 1,000 events are marked.'))
    const listed = listsAll ? story.events : story.events.slice(-listedEvents)
    const cut = listed.length < story.events.length
    renew(events, listed.length > 0 && [
      el('h2', {}, cut ? `The last ${listedEvents} events` : 'Events'), eventList(listed),
      cut && button('Show all events', () => {
        listsAll = true
        return read()
      })])
  }

  // A long period costs every member a read of its record, and gets a new point only now and then.
  const [, stop] = repeat(() => Date.now() - readAt >= requestedSpan() / 1000 && read())
  // An event that lasts, such as a burst, has the time of its beginning. Any other is reported after its cause.
  if (view.at && view.until) select(view.at, view.until)
  else if (view.at) select(view.at - 9000, view.at - 1000)
  const tools = el('div', { class: 'tools' },
    el('label', {}, el('span', {}, 'Period'), period), el('label', {}, el('span', {}, 'Graphs of'), member), now,
    el('span', { class: 'dim hint' }, 'Click a spike, or drag across it, to see who caused it.'))
  const graphs = el('div', { class: 'graphs' }, drawings.map(d => d.element))
  return [[el('section', { 'aria-label': 'Graphs' }, tools, said, graphs, selection), events], stop]
}
