// The three-way merge of two edits of one value: JSON by fields and elements, other text by lines. Changes of the same place are a
// conflict, and there is no result until somebody has decided each one.
import { hunks } from './compare.js'
import { formatOf, toEditor, withNewline } from './format.js'
import { indent, parse } from './json.js'

/** @import { Format } from './format.js' */
/** @import { Item, Value } from './json.js' */

/**
 * @typedef {object} Conflict
 * @property {string} where a path in JSON, or a line of the original
 * @property {string} [base] undefined if the original has nothing there
 * @property {string} [mine] undefined if I have nothing there
 * @property {string} [theirs] undefined if they have nothing there
 * @property {boolean} [both] both can be kept, theirs first
 */

/** @typedef {'mine' | 'theirs' | 'both'} Choice */
/** @typedef {(conflict: Conflict) => Choice} Decide */

/**
 * merge applies my edit of base to theirs.
 * @param {string | undefined} base the value that I began with; undefined for a new key
 * @param {{text: string, format: Format}} mine as it is in the editor
 * @param {string} theirs the value that is stored now
 * @param {(Choice | undefined)[]} [choices] for the conflicts, in their order
 * @returns {{text: string | null, format: Format, conflicts: Conflict[]}} text is for the editor, and null while a conflict is undecided
 */
export function merge(base, mine, theirs, choices = []) {
  /** @type {Conflict[]} */
  const conflicts = []
  /** @type {Decide} */
  const decide = conflict => choices[conflicts.push(conflict) - 1] ?? 'theirs'
  const format = formatOf(theirs)
  if (base !== undefined) {
    const was = formatOf(base)
    for (const trait of /** @type {(keyof Format)[]} */ (Object.keys(format))) format[trait] = pick(was[trait], mine.format[trait], format[trait])
  }
  const [b, m, t] = [toEditor(base ?? ''), mine.text, toEditor(theirs)].map(withNewline)
  const text = mergeJSON(b, m, t, decide) ?? mergeLines(b, m, t, decide)
  return { text: conflicts.every((_, i) => choices[i]) ? format.finalNewline ? text : text.replace(/\n$/, '') : null, format, conflicts }
}

/**
 * pick returns the side that has changed, and theirs if both have. It is for what cannot conflict, and for white space.
 * @template T
 * @param {T} base
 * @param {T} mine
 * @param {T} theirs
 */
const pick = (base, mine, theirs) => theirs === base ? mine : theirs

/**
 * A run of three lists, each as [from, to). take is the side that has changed it, or 'either' if both sides agree.
 * @typedef {{base: number[], mine: number[], theirs: number[], take: 'mine' | 'theirs' | 'either' | 'conflict'}} Run
 */

/**
 * align cuts three lists into runs that correspond. Changes conflict if they overlap. They also conflict if they touch, unless both replace
 * items one for one.
 * @param {string[]} base
 * @param {string[]} mine
 * @param {string[]} theirs
 * @param {(item: string) => string[]} marksOf returns what an item is recognised by after it was moved
 * @returns {Run[]}
 */
function align(base, mine, theirs, marksOf) {
  const sides = [mine, theirs]
  const all = sides.flatMap((list, side) => hunks(base, list).map(h => ({ ...h, side, growth: h.end - h.start - (h.to - h.from) })))
    .sort((a, b) => a.from - b.from || a.to - b.to)
  // contested has the marks of the items that both sides have changed, moved or deleted, if no other item has the same mark.
  const marks = base.map(item => [...new Set(marksOf(item))])
  const unique = new Map()
  for (const mark of marks.flat()) unique.set(mark, !unique.has(mark))
  const [myMarks, theirMarks] = sides.map((_, side) => new Set(all.flatMap(h => h.side === side ? marks.slice(h.from, h.to).flat() : [])))
  const contested = new Set([...myMarks].filter(mark => theirMarks.has(mark) && unique.get(mark)))
  /** @type {Run[]} */
  const runs = []
  const shift = [0, 0]
  let at = 0
  /** @param {number} to */
  const unchanged = to => runs.push({ base: [at, to], mine: [at + shift[0], to + shift[0]], theirs: [at + shift[1], to + shift[1]], take: 'either' })
  for (let i = 0; i < all.length;) {
    const group = [all[i++]]
    const from = group[0].from
    let to = group[0].to
    while (i < all.length && (all[i].from < to || all[i].from === to && (all[i].growth || group.some(h => h.growth)))) {
      to = Math.max(to, all[i].to)
      group.push(all[i++])
    }
    unchanged(from)
    const starts = shift.map(n => from + n)
    for (const h of group) shift[h.side] += h.growth
    const spans = starts.map((start, side) => [start, to + shift[side]])
    const [m, t] = spans.map((span, side) => sides[side].slice(...span))
    const side = group[0].side
    const alone = group.every(h => h.side === side)
    // An item that one side has moved here must not come back if the other side has changed, moved or deleted it.
    const revives = alone && [m, t][side].some(item => marksOf(item).some(mark => contested.has(mark)))
    const agree = m.length === t.length && m.every((item, k) => item === t[k])
    runs.push({ base: [from, to], mine: spans[0], theirs: spans[1], take: agree ? 'either' : !alone || revives ? 'conflict' : side ? 'theirs' : 'mine' })
    at = to
  }
  unchanged(base.length)
  return runs
}

/**
 * choose returns the items of a conflict that were decided for.
 * @template T
 * @param {Decide} decide
 * @param {string} where
 * @param {T[][]} lists the items of base, mine and theirs
 * @param {(items: T[]) => string} show
 */
function choose(decide, where, [b, m, t], show) {
  const [base, mine, theirs] = [b, m, t].map(items => items.length ? show(items) : undefined)
  return { mine: m, theirs: t, both: [...t, ...m] }[decide({ where, base, mine, theirs, both: m.length > 0 && t.length > 0 })]
}

/** @type {(base: string, mine: string, theirs: string, decide: Decide) => string} */
function mergeLines(base, mine, theirs, decide) {
  const [b, m, t] = [base, mine, theirs].map(text => text.split('\n').slice(0, -1))
  return align(b, m, t, line => line.trim() ? [line] : []).flatMap(run => {
    const lists = [b.slice(...run.base), m.slice(...run.mine), t.slice(...run.theirs)]
    if (run.take !== 'conflict') return lists[run.take === 'mine' ? 1 : 2]
    return choose(decide, 'line ' + (run.base[0] + 1), lists, lines => lines.join('\n'))
  }).map(line => line + '\n').join('')
}

/** @type {(base: string, mine: string, theirs: string, decide: Decide) => string | null} It returns null unless all three are JSON. */
function mergeJSON(base, mine, theirs, decide) {
  const [was, unit] = [base, theirs].map(text => /\n([ \t]+)\S/.exec(text)?.[1])
  const [b, m] = [base, mine].map(text => parse(unit && was && unit !== was && indent(text, unit) || text))
  const t = parse(theirs)
  if (!b || !m || !t) return null
  /** @type {(margin: (text: string) => string) => string} */
  const outer = margin => pick(margin(base), margin(mine), margin(theirs))
  return outer(text => text.slice(0, text.length - text.trimStart().length)) + mergeValue(b, m, t, '', decide) + outer(text => text.slice(text.trimEnd().length))
}

/** @param {Value} [value] */
const display = value => value && (indent(value.compact) ?? value.compact)

/** @param {Value} value */
const hasUniqueNames = value => new Set(value.items.map(item => item.name)).size === value.items.length

/** @type {(b: Value | undefined, m: Value, t: Value, path: string, decide: Decide) => string} b is undefined if both sides have added it. */
function mergeValue(b, m, t, path, decide) {
  if (m.text === t.text || m.text === b?.text) return t.text
  if (t.text === b?.text) return m.text
  if (b?.open && m.open === b.open && t.open === b.open) {
    if (b.open === '[') return write(b, m, t, mergeElements(b.items, m.items, t.items, path, decide))
    if ([b, m, t].every(hasUniqueNames)) return write(b, m, t, mergeFields(b.items, m.items, t.items, path, decide))
  }
  if (m.compact === t.compact || m.compact === b?.compact) return t.text
  if (t.compact === b?.compact) return m.text
  return decide({ where: path || 'the whole value', base: display(b), mine: display(m), theirs: display(t) }) === 'mine' ? m.text : t.text
}

/** @type {(b: Item | undefined, m: Item, t: Item, path: string, decide: Decide) => Item} */
const mergeItem = (b, m, t, path, decide) => ({
  ...t, head: pick(b?.head, m.head, t.head) ?? '', lead: pick(b?.lead, m.lead, t.lead), trail: pick(b?.trail, m.trail, t.trail),
  value: { ...t.value, text: mergeValue(b?.value, m.value, t.value, path, decide) },
})

/** @type {(b: Value, m: Value, t: Value, items: Item[]) => string} write returns an object or array with merged items. */
function write(b, m, t, items) {
  const close = b.open === '{' ? '}' : ']'
  if (!items.length) return b.open + close
  const [first, last] = /** @type {const} */ (['first', 'last']).map(gap => pick(b[gap], m[gap] ?? b[gap], t[gap] ?? b[gap]) ?? '')
  const between = items.find(item => item.lead !== undefined)?.lead?.replace(/^\s*\n/, '\n') ?? first
  return b.open + first + items.map((item, i) =>
    (i ? item.lead ?? between : '') + item.head + item.value.text + (i < items.length - 1 ? item.trail ?? '' : '')).join(',') + last + close
}

/** @type {(base: Item[], mine: Item[], theirs: Item[], path: string, decide: Decide) => Item[]} */
function mergeFields(base, mine, theirs, path, decide) {
  const [inBase, inMine, inTheirs] = [base, mine, theirs].map(items => new Map(items.map(item => [item.name, item])))
  const [was, myOrder, theirOrder] = [base, mine, theirs].map(items =>
    items.filter(({ name }) => inBase.has(name) && inMine.has(name) && inTheirs.has(name)).map(item => JSON.stringify(item.name)).join('\n'))
  const useMine = myOrder !== was && myOrder !== theirOrder &&
    (theirOrder === was || decide({ where: 'the order of the fields' + (path && ' of ' + path), base: was, mine: myOrder, theirs: theirOrder }) === 'mine')
  // A field that only the other side has follows the field that it follows there.
  const [leading, other] = useMine ? [inMine, inTheirs] : [inTheirs, inMine]
  /** @type {Map<string | null, string[]>} */
  const following = new Map([null, ...leading.keys()].map(name => [name, []]))
  let anchor = null
  for (const name of other.keys()) {
    if (leading.has(name)) anchor = name
    else following.get(anchor)?.push(name)
  }
  return [...following].flatMap(([name, rest]) => name === null ? rest : [name, ...rest]).flatMap(name => {
    const [b, m, t] = [inBase.get(name), inMine.get(name), inTheirs.get(name)]
    const where = path + (/^[A-Za-z_]\w*$/.test(name) ? '.' + name : '[' + JSON.stringify(name) + ']')
    if (m && t) return mergeItem(b, m, t, where, decide)
    if (!b) return m ?? t ?? []
    if ((m ?? t)?.value.compact === b.value.compact) return []
    return (decide({ where, base: display(b.value), mine: display(m?.value), theirs: display(t?.value) }) === 'mine' ? m : t) ?? []
  })
}

/** @type {(base: Item[], mine: Item[], theirs: Item[], path: string, decide: Decide) => Item[]} */
function mergeElements(base, mine, theirs, path, decide) {
  const [inBase, inMine, inTheirs] = [base, mine, theirs].map(items => items.map(item => item.value.compact))
  const values = new Map([base, mine, theirs].flat().map(({ value }) => [value.compact, leaves(value, '')]))
  return align(inBase, inMine, inTheirs, element => values.get(element) ?? []).flatMap(run => {
    const [b, m, t] = [base.slice(...run.base), mine.slice(...run.mine), theirs.slice(...run.theirs)]
    const from = run.base[0]
    if (run.take === 'mine') return m
    if (run.take === 'theirs') return t
    if (run.take === 'either' || b.length > 0 && [m, t].every(side => side.length === b.length && keptPlaces(base, from, side))) {
      return t.map((item, i) => mergeItem(b.length === t.length ? b[i] : undefined, m[i], item, `${path}[${from + i}]`, decide))
    }
    return choose(decide, `${path}[${from}]`, [b, m, t], items => items.map(item => display(item.value)).join(',\n'))
  })
}

/** @type {(value: Value, path: string) => string[]} leaves returns the scalars in a value, each with its path. */
const leaves = (value, path) => value.open ? value.items.flatMap(item => leaves(item.value, path + '\0' + item.name)) : [path + '\0' + value.text]

const maxComparisons = 1e5 // of elements, in keptPlaces

/**
 * keptPlaces reports whether each of the elements is the element of base at the same place, perhaps edited: it has more in common with that
 * one than with any other. Otherwise a merge of its fields could change the wrong element.
 * @param {Item[]} base
 * @param {number} from the place of the first element
 * @param {Item[]} elements
 */
function keptPlaces(base, from, elements) {
  if (base.length * elements.length > maxComparisons) return false
  const originals = base.map(item => leaves(item.value, ''))
  return elements.every(({ value }, i) => {
    if (value.compact === base[from + i].value.compact) return true
    const own = new Set(leaves(value, ''))
    const shared = originals.map(all => all.filter(leaf => own.has(leaf)).length)
    return shared[from + i] > 0 && shared.every((n, k) => k === from + i || n < shared[from + i])
  })
}
