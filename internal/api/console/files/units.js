// How graphs and tables write rates, durations and sizes.
import { count, size } from './text.js'

export const rate = n => n > 0 && n < 0.1 ? (60 * n).toFixed(1) + '/min'
  : (n < 10 ? n.toFixed(1) : count(Math.round(n))) + '/s'
export const time = s => !s ? '–' : s < 0.001 ? Math.round(s * 1e6) + ' µs'
  : s < 1 ? (s * 1e3).toFixed(s < 0.01 ? 1 : 0) + ' ms' : s.toFixed(1) + ' s'
const whole = n => count(Math.round(n))

/** @import { Unit } from './graph.js' */

/** @type {(steps: [number, string][]) => Unit['tick']} scaled labels an axis in the largest unit that fits. */
const scaled = steps => (n, top) => {
  const [factor, word] = steps.findLast(([factor]) => factor <= top) ?? steps[0]
  return Number((n / factor).toPrecision(6)) + word
}
const plainTick = scaled([[1, ''], [1e3, 'k'], [1e6, 'M']])

/** @type {Record<string, Unit>} */
export const units = {
  rate: { name: 'per second', value: rate, tick: plainTick, least: 0.1 },
  latency: { name: '', value: time, tick: scaled([[1e-6, ' µs'], [1e-3, ' ms'], [1, ' s']]),
    least: 1e-5, sparse: true },
  cores: { name: 'cores', value: n => n.toFixed(2), tick: plainTick, least: 0.01 },
  bytes: { name: '', value: size,
    tick: scaled([[1, ' B'], [1e3, ' kB'], [1e6, ' MB'], [1e9, ' GB'], [1e12, ' TB']]), least: 1e3 },
  count: { name: '', value: whole, tick: plainTick, least: 1 },
}
