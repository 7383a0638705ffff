// The differences between two lists of strings: lines, words or tokens.

/**
 * A hunk replaces a[from..to) by b[start..end).
 * @typedef {{from: number, to: number, start: number, end: number}} Hunk
 */

// With more insertions and deletions than this, everything from the first difference to the last counts as one hunk.
const maxEdits = 2000

/**
 * hunks returns the fewest changes that turn a into b, in order. At least one unchanged item lies between two hunks.
 * @param {string[]} a
 * @param {string[]} b
 * @returns {Hunk[]}
 */
export function hunks(a, b) {
  let head = 0
  while (head < a.length && head < b.length && a[head] === b[head]) head++
  let [to, end] = [a.length, b.length]
  while (to > head && end > head && a[to - 1] === b[end - 1]) [to, end] = [to - 1, end - 1]
  if (to === head && end === head) return []
  const found = to > head && end > head && shortest(a.slice(head, to), b.slice(head, end))
  if (!found) return [{ from: head, to, start: head, end }]
  return found.map(h => ({ from: head + h.from, to: head + h.to, start: head + h.start, end: head + h.end }))
}

/**
 * shortest is Myers' algorithm. reach[d][i] is how far into a one gets with d edits of which i are deletions.
 * @param {string[]} a
 * @param {string[]} b
 * @returns {Hunk[] | null} null if there are too many edits
 */
function shortest(a, b) {
  /** @type {Int32Array[]} */
  const reach = []
  /** @type {(d: number, i: number) => boolean} */
  const inserts = (d, i) => i === 0 || i < d && reach[d - 1][i - 1] < reach[d - 1][i]
  for (let d = 0; d <= maxEdits; d++) {
    reach.push(new Int32Array(d + 1))
    for (let i = 0; i <= d; i++) {
      let x = d === 0 ? 0 : inserts(d, i) ? reach[d - 1][i] : reach[d - 1][i - 1] + 1
      let y = x + d - 2 * i
      while (x < a.length && y < b.length && a[x] === b[y]) {
        x++
        y++
      }
      reach[d][i] = x
      if (x < a.length || y < b.length) continue
      /** @type {Hunk[]} */
      const found = []
      for (; d > 0; d--) {
        const inserted = inserts(d, i)
        if (!inserted) i--
        const from = reach[d - 1][i]
        const start = from + d - 1 - 2 * i
        const [to, end] = inserted ? [from, start + 1] : [from + 1, start]
        const next = found.at(-1)
        if (next?.from === to && next.start === end) Object.assign(next, { from, start })
        else found.push({ from, to, start, end })
      }
      return found.reverse()
    }
  }
  return null
}
