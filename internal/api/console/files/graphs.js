// Which graphs the page Load has, and their lines for one member or for all.
import { units } from './units.js'

/** @import { Point, Unit } from './graph.js' */
/** @typedef {{name: string, points?: Point[]}} MemberRecord */

/**
 * @typedef {object} Definition
 * @property {string} title
 * @property {Unit} unit
 * @property {string[][]} lines each a label and a field of Point in browse.proto
 * @property {boolean} [summed] the cluster's graph adds the members up; otherwise it has the last line of each member
 */

/** @type {Definition[]} */
export const definitions = [
  { title: 'Key-value requests', unit: units.rate, summed: true,
    lines: [['ranges', 'ranges'], ['puts', 'puts'], ['txns', 'txns'], ['deletes', 'deletes']] },
  { title: 'Read latency', unit: units.latency, lines: [['p50', 'read_p50'], ['p99', 'read_p99']] },
  { title: 'Write latency', unit: units.latency, lines: [['p50', 'write_p50'], ['p99', 'write_p99']] },
  { title: 'Watch events and other requests', unit: units.rate, summed: true,
    lines: [['events', 'events'], ['lease requests', 'leases'], ['others', 'others']] },
  { title: 'Watchers', unit: units.count, lines: [['watchers', 'watchers']] },
  { title: 'WAL fsync latency', unit: units.latency, lines: [['p50', 'sync_p50'], ['p99', 'sync_p99']] },
  { title: 'CPU', unit: units.cores, lines: [['in use', 'processors']] },
  { title: 'Memory', unit: units.bytes, lines: [['process', 'memory']] },
  { title: 'Peer round trip', unit: units.latency, lines: [['p99', 'peer_p99']] },
  { title: 'Failed requests', unit: units.rate, lines: [['errors', 'errors']] },
  { title: 'Current keys and values', unit: units.bytes, lines: [['size', 'live']] },
  { title: 'Database size', unit: units.bytes, lines: [['on disk', 'disk']] },
]

/**
 * linesOf returns the lines of a graph and their points. The points of all members have the same times.
 * @param {Definition} definition
 * @param {MemberRecord[]} members
 * @returns {{lines: string[][], points: Point[]}}
 */
export function linesOf(definition, members) {
  const byMember = members.length > 1 && !definition.summed
  const [label, field] = definition.lines[definition.lines.length - 1]
  const suffix = label === 'p99' ? ' p99' : ''
  const lines = byMember ? members.map((m, i) => [m.name + suffix, String(i)]) : definition.lines
  /** @type {Map<number, Point>} */
  const byTime = new Map()
  members.forEach((member, i) => {
    for (const own of member.points ?? []) {
      const time = Number(own.time)
      const point = byTime.get(time) ?? { time, ...Object.fromEntries(lines.map(([, field]) => [field, null])) }
      byTime.set(time, point)
      if (byMember) point[i] = Number(own[field] ?? 0)
      else for (const [, field] of lines) point[field] = Number(point[field]) + Number(own[field] ?? 0)
    }
  })
  return { lines, points: [...byTime.values()].sort((a, b) => a.time - b.time) }
}
