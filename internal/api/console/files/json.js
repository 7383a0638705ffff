// JSON as text. Only white space is ever changed here: JSON.parse would round numbers, reorder fields and rewrite escapes.
import { hunks } from './compare.js'

const maxDepth = 100 // deeper JSON is treated as plain text

/**
 * scan splits a JSON object or array into tokens, and returns null for anything else. gaps[i] is the white space before tokens[i], and
 * the last gap is the white space at the end.
 * @param {string} text
 * @returns {{tokens: string[], gaps: string[]} | null}
 */
function scan(text) {
  if (!/^\s*[[{]/.test(text) || syntaxError(text)) return null
  const [tokens, gaps] = /** @type {string[][]} */ ([[], []])
  let [at, depth] = [0, 0]
  for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    depth += Number(opens(token)) - Number(closes(token))
    if (depth > maxDepth) return null
    gaps.push(text.slice(at, index))
    tokens.push(token)
    at = index + token.length
  }
  return { tokens, gaps: [...gaps, text.slice(at)] }
}

/** @param {string} token */
const opens = token => token === '{' || token === '['
/** @param {string} token */
const closes = token => token === '}' || token === ']'

/**
 * syntaxError says why a text is not JSON. It returns '' if it is.
 * @param {string} text
 */
export function syntaxError(text) {
  try {
    JSON.parse(text)
    return ''
  } catch (error) {
    return /** @type {Error} */ (error).message
  }
}

/**
 * isJSON reports whether a text is a JSON object or array.
 * @param {string} text
 */
export const isJSON = text => scan(text) !== null

/**
 * indent puts each field and element of an object or array on its own line. It returns null for any other text.
 * @param {string} text
 * @param {string} [unit] one level of indentation
 */
export function indent(text, unit = '  ') {
  let depth = 0
  return scan(text)?.tokens.map((token, i, tokens) => {
    const before = tokens[i - 1]
    depth += Number(opens(before)) - Number(closes(token))
    return (before === ',' || opens(before) !== closes(token) ? '\n' + unit.repeat(depth) : before === ':' ? ' ' : '') + token
  }).join('') ?? null
}

/**
 * respace gives edited JSON the white space of the original: the same between unchanged tokens, and elsewhere what the original has most
 * often in such a place. It returns null unless both texts are JSON.
 * @param {string} edited
 * @param {string} original
 */
export function respace(edited, original) {
  const [now, old] = [scan(edited)?.tokens, scan(original)]
  if (!now || !old) return null
  /** @type {(tokens: string[], i: number) => string} the kind of place before a token */
  const place = (tokens, i) => opens(tokens[i - 1]) && closes(tokens[i]) ? 'empty' : /^[{[,:]$/.test(tokens[i - 1]) ? 'after' + tokens[i - 1] : 'before' + tokens[i]
  const [counts, usual] = [new Map(), new Map()]
  for (let i = 1; i < old.tokens.length; i++) {
    const [where, gap] = [place(old.tokens, i), old.gaps[i]]
    counts.set(where + gap, (counts.get(where + gap) ?? 0) + 1)
    if (!usual.has(where) || counts.get(where + gap) > counts.get(where + usual.get(where))) usual.set(where, gap)
  }
  if (!usual.has('after,')) usual.set('after,', usual.get('after:'))
  if (!usual.has('after:')) usual.set('after:', usual.get('after,'))
  const gaps = now.map((_, i) => usual.get(place(now, i)) ?? '')
  let [x, y] = [0, 0]
  for (const h of [...hunks(old.tokens, now), { from: old.tokens.length, to: 0, start: now.length, end: 0 }]) {
    for (let i = 1; x + i < h.from; i++) gaps[y + i] = old.gaps[x + i]
    // Tokens that are replaced one for one keep the white space around them.
    if (h.to - h.from === h.end - h.start) {
      for (let i = 0; i <= h.to - h.from; i++) if (place(old.tokens, h.from + i) === place(now, h.start + i)) gaps[h.start + i] = old.gaps[h.from + i]
    }
    [x, y] = [h.to, h.end]
  }
  gaps[0] = old.gaps[0]
  return now.map((token, i) => gaps[i] + token).join('') + old.gaps.at(-1)
}

/**
 * A value of a JSON text.
 * @typedef {object} Value
 * @property {string} text as it is written
 * @property {string} compact the same without white space
 * @property {string} open "{" or "[", or '' for a scalar
 * @property {Item[]} items
 * @property {string} [first] the white space before the first item
 * @property {string} [last] the white space after the last item
 */

/**
 * A field of an object, or an element of an array.
 * @typedef {object} Item
 * @property {string} name of a field, decoded
 * @property {string} head the name and the colon as they are written
 * @property {Value} value
 * @property {string} [lead] the white space after the preceding comma
 * @property {string} [trail] the white space before the following comma
 */

/**
 * parse returns the tree of a JSON object or array, or null.
 * @param {string} text
 * @returns {Value | null}
 */
export function parse(text) {
  const scanned = scan(text)
  if (!scanned) return null
  const { tokens, gaps } = scanned
  let at = 0
  /** @type {(from: number) => string} */
  const written = from => tokens.slice(from, at).map((token, i) => (i ? gaps[from + i] : '') + token).join('')
  /** @returns {Value} */
  function value() {
    const from = at++
    const open = tokens[from]
    if (!opens(open)) return { text: open, compact: open, open: '', items: [] }
    const items = []
    while (!closes(tokens[at])) {
      const lead = items.length ? gaps[++at] : undefined
      const start = at
      if (open === '{') at += 2
      const [name, head] = open === '{' ? [JSON.parse(tokens[start]), written(start) + gaps[at]] : ['', '']
      items.push({ name, head, lead, value: value(), trail: tokens[at] === ',' ? gaps[at] : undefined })
    }
    const around = items.length ? { first: gaps[from + 1], last: gaps[at] } : {}
    at++
    return { text: written(from), compact: tokens.slice(from, at).join(''), open, items, ...around }
  }
  return value()
}
