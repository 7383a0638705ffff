// A line graph over time, with axes and the values under the pointer.
import { el, fill, svg } from './dom.js'
import { timeOfDay } from './text.js'

/** @typedef {{time: number} & Record<string, number | string | undefined>} Point time is in ms since 1970; a missing field is 0 */

/**
 * @typedef {object} Unit
 * @property {string} name is shown beside the title
 * @property {(n: number) => string} value
 * @property {(n: number, top: number) => string} tick labels the axis, whose highest number is top
 * @property {number} least the smallest step of the axis
 * @property {boolean} [sparse] 0 means that nothing was measured
 */

const timeSteps = [1, 2, 5, 10, 15].map(minutes => minutes * 60e3)

/**
 * ticks returns round numbers from 0 to at least most.
 * @param {number} most
 * @param {number} least the smallest step
 */
export function ticks(most, least) {
  const rough = Math.max(most / 4, least)
  const power = 10 ** Math.floor(Math.log10(rough))
  const step = power * ([1, 2, 5].find(n => n * power >= rough) ?? 10)
  return Array.from({ length: Math.max(2, Math.ceil(most / step)) + 1 }, (_, i) => Number((i * step).toPrecision(12)))
}

/** @type {(time: number) => string} */
const clock = time => new Date(time).toLocaleTimeString('en-GB', { timeStyle: 'short' })

/** @type {(element: HTMLElement, side: 'left' | 'bottom', share: number) => HTMLElement} */
function placed(element, side, share) {
  element.style[side] = 100 * share + '%'
  return element
}

/**
 * graph makes a graph.
 * @param {string} title
 * @param {Unit} unit
 * @param {string[][]} lines up to four, each a label and a field of the points
 * @param {(time: number | null) => void} pointed is called with the time under the pointer, so that all graphs can show it
 */
export function graph(title, unit, lines, pointed) {
  const drawing = svg('svg', { viewBox: '0 0 1000 1000', preserveAspectRatio: 'none', 'aria-hidden': 'true' })
  const [yAxis, xAxis, cursor, legend] = ['y-axis', 'x-axis', 'cursor', 'legend'].map(name => el('div', { class: name }))
  const tip = el('div', { class: 'tip', hidden: true })
  const plot = el('div', { class: 'plot', tabindex: '0', role: 'img' }, yAxis, xAxis, drawing, cursor, tip)
  /** @type {Point[]} */
  let points = []
  let [from, span, top] = [0, 1, 1]
  /** @type {number | null} */
  let at = null
  let own = false // the pointer or the focus is in this graph

  /** @type {(p: Point, field: string) => number | null} */
  const read = (p, field) => Number(p[field] ?? 0) || (unit.sparse ? null : 0)
  /** @param {Point} p */
  const values = p => lines.map(([label, field], i) => {
    const n = read(p, field)
    return el('span', {}, el('i', { class: 'line' + i }), label + ' ', el('strong', {}, n === null ? '–' : unit.value(n)))
  })
  /** @param {number} time */
  const nearest = time => points.reduce((best, p, i) => Math.abs(p.time - time) < Math.abs(points[best].time - time) ? i : best, 0)

  /** @param {number | null} time */
  function point(time) {
    at = time
    const p = points.at(time === null ? -1 : nearest(time))
    cursor.hidden = time === null || !p
    tip.hidden = cursor.hidden || !own
    if (!p) return
    const x = (p.time - from) / span
    fill(legend, values(p))
    fill(placed(cursor, 'left', x), lines.map(([, field], i) => {
      const n = read(p, field)
      return n !== null && placed(el('i', { class: 'line' + i }), 'bottom', n / top)
    }))
    fill(placed(tip, 'left', x), el('time', {}, timeOfDay(new Date(p.time))), values(p))
    tip.classList.toggle('flipped', x > 0.5)
  }

  /** @param {number | null} time */
  const move = time => {
    own = time !== null
    pointed(time)
  }
  plot.onpointermove = plot.onpointerdown = (/** @type {PointerEvent} */ event) => {
    const box = plot.getBoundingClientRect()
    move(from + span * (event.clientX - box.left) / box.width)
  }
  plot.onpointerleave = (/** @type {PointerEvent} */ event) => event.pointerType === 'touch' || move(null)
  plot.onblur = () => move(null)
  plot.onkeydown = (/** @type {KeyboardEvent} */ event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key]
    if (!step || event.altKey || !points.length) return
    event.preventDefault()
    move(points[at === null ? points.length - 1 : Math.max(0, Math.min(points.length - 1, nearest(at) + step))].time)
  }

  return {
    element: el('figure', {}, el('figcaption', {}, el('h3', {}, title), el('span', { class: 'dim' }, unit.name)), plot, legend),
    point,
    /**
     * @param {Point[]} all the oldest first
     * @param {number} interval ms between two points
     * @param {number} shown ms that the graph covers
     */
    draw(all, interval, shown) {
      span = shown
      from = (all.at(-1)?.time ?? Date.now()) - span
      points = all.filter(p => p.time >= from)
      const marks = ticks(Math.max(0, ...lines.flatMap(([, field]) => points.map(p => read(p, field) ?? 0))), unit.least)
      top = marks[marks.length - 1]
      fill(yAxis, marks.map(n => placed(el('div', {}, el('span', {}, n ? unit.tick(n, top) : '0')), 'bottom', n / top)))
      const step = timeSteps.find(ms => span / ms <= 5) ?? timeSteps[timeSteps.length - 1]
      const times = []
      for (let time = Math.ceil(from / step) * step; time <= from + span; time += step) times.push(time)
      fill(xAxis, times.map(time => placed(el('span', {}, clock(time)), 'left', (time - from) / span)))
      /** @param {string} field */
      const path = field => points.map((p, i) => {
        const [n, before] = [read(p, field), points[i - 1]]
        if (n === null) return ''
        const place = (1000 * (p.time - from) / span).toFixed(1) + ' ' + (1000 - 1000 * n / top).toFixed(1)
        // The line has a gap where the member did not run or measured nothing. "h0" draws a single point.
        return before && read(before, field) !== null && p.time - before.time <= 2.5 * interval ? 'L' + place : 'M' + place + 'h0'
      }).join('')
      drawing.replaceChildren(...lines.map(([, field], i) => svg('path', { d: path(field), class: 'line' + i })).reverse())
      point(at)
      plot.setAttribute('aria-label', title + ': ' + (Array.from(legend.children, e => e.textContent).join(', ') || 'no data yet'))
    },
  }
}
