// The differences between two values, by lines, with the changed words marked.
import { el } from './dom.js'
import { hunks } from './compare.js'
import { formatOf, toEditor } from './format.js'
import { plural, shown } from './text.js'

const context = 3 // unchanged lines around a change
const maxLines = 2000 // that are shown of one side of a change
const maxMarked = 200_000 // characters of a change whose words are compared

/** What a difference in format is called: if the newer value has the trait, and if it has lost it. */
const traits = {
  oneLine: ['the JSON is now on one line', 'the JSON is no longer on one line'],
  crlf: ['lines now end with CRLF', 'lines no longer end with CRLF'],
  finalNewline: ['a final newline is added', 'the final newline is removed'],
  bom: ['a byte order mark is added', 'the byte order mark is removed'],
}

/**
 * diff shows how a value has changed. JSON on one line is compared indented, and a change of format is named below.
 * @param {string | undefined} before undefined if there was no value
 * @param {string | undefined} after undefined if there is none
 * @returns {HTMLElement}
 */
export function diff(before, after) {
  if (before === after) return el('p', { class: 'dim' }, 'No difference.')
  const [a, b] = [before, after].map(text => text ? toEditor(text).replace(/\n$/, '').split('\n') : [])
  const [was, is] = [formatOf(before ?? ''), formatOf(after ?? '')]
  const notes = Object.entries(traits).flatMap(([trait, [gained, lost]]) => {
    const [had, has] = [was, is].map(format => format[/** @type {keyof traits} */ (trait)])
    return before && after && had !== has ? [has ? gained : lost] : []
  })
  const changes = lineDiff(a, b)
  const note = notes.length ? 'Format: ' + notes.join(', ') + '.'
    : !changes ? before && after ? 'Only white space differs.' : 'The value is empty.'
      : is.oneLine ? 'Shown indented. The value is JSON on one line.' : null
  return el('div', {}, changes, note && el('p', { class: notes.length ? 'note' : 'dim small' }, note))
}

/**
 * lineDiff shows the changed lines with a few around them. It returns null if there are none.
 * @param {string[]} a
 * @param {string[]} b
 */
export function lineDiff(a, b) {
  const all = hunks(a, b)
  if (!all.length) return null
  /** @type {(tag: string, sign: string, number: number, content: unknown) => HTMLElement} */
  const line = (tag, sign, number, content) => el(tag, { class: 'line', 'data-line': number + 1 }, sign + ' ', content, '\n')
  /** @type {(n: number, what: string) => unknown} */
  const skipped = (n, what) => n > 0 && el('span', { class: 'line skipped' }, plural(n, what), '\n')
  /** @type {(from: number, to: number) => HTMLElement[]} */
  const same = (from, to) => b.slice(from, to).map((text, i) => line('span', ' ', from + i, shown(text)))
  /** @type {(from: number, to: number, head: number, tail: number) => unknown} */
  const between = (from, to, head, tail) => to - from <= head + tail + 1 ? same(from, to)
    : [same(from, from + head), skipped(to - from - head - tail, 'unchanged line'), same(to - tail, to)]
  return el('pre', { class: 'diff', tabindex: '0', 'aria-label': 'Differences' }, all.map((h, i) => {
    const [gone, added] = marked(a.slice(h.from, h.to).slice(0, maxLines), b.slice(h.start, h.end).slice(0, maxLines))
    return [between(all[i - 1]?.end ?? 0, h.start, i ? context : 0, context),
      gone.map((content, k) => line('del', '-', h.from + k, content)), skipped(h.to - h.from - gone.length, 'more removed line'),
      added.map((content, k) => line('ins', '+', h.start + k, content)), skipped(h.end - h.start - added.length, 'more added line')]
  }), between(all[all.length - 1].end, b.length, context, 0))
}

/**
 * marked returns the contents of removed and of added lines, with the words marked that differ.
 * @param {string[]} gone
 * @param {string[]} added
 * @returns {unknown[][]}
 */
function marked(gone, added) {
  const texts = [gone.join('\n'), added.join('\n')]
  if (!gone.length || !added.length || texts[0].length + texts[1].length > maxMarked) return [gone.map(shown), added.map(shown)]
  const [a, b] = texts.map(text => text.match(/[\p{L}\p{M}\p{N}_]+|[ \t]+|./gsu) ?? [])
  const all = hunks(a, b)
  return [a, b].map((words, side) => {
    /** @type {unknown[][]} */
    const lines = [[]]
    let at = 0
    /** @type {(to: number, changed: boolean) => void} */
    const add = (to, changed) => {
      words.slice(at, to).join('').split('\n').forEach((piece, i) => {
        if (i) lines.push([])
        if (piece) lines[lines.length - 1].push(changed ? el('mark', {}, shown(piece)) : shown(piece))
      })
      at = to
    }
    for (const h of all) {
      add(side ? h.start : h.from, false)
      add(side ? h.end : h.to, true)
    }
    add(words.length, false)
    return lines
  })
}
