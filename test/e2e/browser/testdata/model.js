// Random edits of random values, checked against what the edits were. Every word that an edit writes is unique, so it can be traced through
// a merge. The file is one function: it gets the console's modules, and returns the first failure, or '' if there is none.
/** @type {(modules: Record<string, Function>, seed: number, rounds: number) => string} */
(({ hunks, merge, formatOf, toEditor, fromEditor }, seed, rounds) => {
  const below = n => {
    seed = seed + 0x6d2b79f5 | 0
    let t = Math.imul(seed ^ seed >>> 15, 1 | seed)
    t = t + Math.imul(t ^ t >>> 7, 61 | t) ^ t
    return ((t ^ t >>> 14) >>> 0) % n
  }
  const oneOf = list => list[below(list.length)]
  const times = (n, make) => Array.from({ length: n }, make)
  let shown // what a failure prints
  const check = (ok, what) => { if (!ok) throw new Error(what + '\n' + JSON.stringify(shown, null, 1)) }

  let words = 0
  const word = () => '777' + (100000 + words++ % 900000)
  const wordsIn = text => text?.match(/777\d{6}/g) ?? []

  // A JSON value is a scalar as it is written, {fields: [[name, value]]} or {elements: [value]}. Objects have a field "id" that no edit changes.
  const scalar = () => oneOf([w => w, w => w + '123456789012345678', w => w + '.50e+3', w => `"${w}"`, w => `"\\u003c${w}\\/ é\\" ,: {"`])(word())
  const object = depth => ({ fields: [['"id"', word()], ...['"9"', '"b"', '"1"', '"\\u0061"', '"__proto__"'].filter(() => below(2)).map(name => [name, json(depth - 1)])] })
  const json = depth => depth <= 0 || below(3) === 0 ? scalar() : below(2) ? object(depth) : { elements: times(below(5), () => below(2) ? scalar() : object(depth - 1)) }
  const containers = v => typeof v === 'string' ? [] : [v, ...(v.elements ?? v.fields.map(f => f[1])).flatMap(containers)]
  const move = list => list.splice(below(list.length), 0, ...list.splice(below(list.length), 1))
  function editJSON(root) {
    const { fields, elements } = oneOf(containers(root))
    const list = fields ?? elements
    const at = below(list.length + 1)
    const name = oneOf(['"x"', '"y"', '"z"'])
    const free = at < list.length && fields?.[at][0] !== '"id"'
    oneOf([
      () => free && (fields ? fields[at][1] = json(1) : elements[at] = scalar()),
      () => free && (fields ? fields[at][1] = scalar() : elements[at] = object(1)),
      () => free && list.splice(at, 1),
      () => fields?.some(f => f[0] === name) || list.splice(at, 0, fields ? [name, json(1)] : object(1)),
      () => list.length && move(list),
    ])()
  }
  function print(v, style, margin = '') {
    if (typeof v === 'string') return v
    const inner = margin + style.unit
    const items = v.elements?.map(e => print(e, style, inner)) ?? v.fields.map(([name, e]) => name + style.colon + print(e, style, inner))
    const body = !items.length ? '' : style.unit ? '\n' + inner + items.join(',\n' + inner) + '\n' + margin : items.join(style.comma)
    return v.elements ? '[' + body + ']' : '{' + body + '}'
  }
  const style = () => ({
    ...oneOf([{ unit: '', colon: ':', comma: ',' }, { unit: '', colon: ': ', comma: ', ' }, { unit: '  ', colon: ': ' }, { unit: '\t', colon: ' : ' }]),
    crlf: below(3) === 0, final: below(2) === 0, bom: below(4) === 0,
  })
  const dress = (text, s) => (s.bom ? '\ufeff' : '') + (text + (s.final ? '\n' : '')).replaceAll('\n', s.crlf ? '\r\n' : '\n')
  const stored = (v, s) => dress(print(v, s), s)

  // owners returns the path of each word of a JSON text. An object in an array is named by its id.
  function owners(text) {
    const found = new Map()
    const walk = (v, place) => {
      if (typeof v === 'string') wordsIn(v).forEach(w => found.set(w, place))
      else for (const [name, e] of Object.entries(v)) walk(e, Array.isArray(v) ? place + '[' + (e.id ?? '') + ']' : place + '.' + name)
    }
    walk(JSON.parse(text.replace(/^\ufeff/, '').replace(/"(?:[^"\\]|\\.)*"|\d[\d.e+]*/g, token => `"${token.replace(/[^\w]/g, '')}"`)), '')
    return found
  }

  const line = () => oneOf([() => '', () => '}', () => 'key: ' + word(), () => '  - ' + word(), () => word() + ' é'])()
  const editLines = lines => oneOf([
    at => lines.splice(at, 1, line()), at => lines.splice(at, 1 + below(2)), at => lines.splice(at, 0, ...times(1 + below(2), line)), () => lines.length && move(lines),
  ])(below(lines.length + 1))

  const edited = (v, edit) => {
    const copy = structuredClone(v)
    times(1 + below(3), () => edit(copy))
    return copy
  }
  const inEditor = text => ({ text: toEditor(text), format: formatOf(text) })
  const seen = { clean: 0, conflicts: 0 }

  // merged merges with random choices, and checks that each change is in the result or in a conflict that was decided against it.
  function merged(base, mine, theirs) {
    shown = { base, mine, theirs }
    for (const text of [base, mine, theirs]) check(fromEditor(toEditor(text), formatOf(text), text) === text, 'an untouched value changes')
    const { conflicts, text: undecided } = merge(base, inEditor(mine), theirs)
    seen[conflicts.length ? 'conflicts' : 'clean']++
    check((undecided === null) === conflicts.length > 0, 'there is a result although a conflict is undecided')
    const choices = conflicts.map(c => oneOf(c.both ? ['mine', 'theirs', 'both'] : ['mine', 'theirs']))
    const { text, format } = merge(base, inEditor(mine), theirs, choices)
    const result = fromEditor(text, format, theirs)
    Object.assign(shown, { conflicts, choices, result })
    const [was, has] = [wordsIn(base), wordsIn(result)]
    const asked = (w, side, chosen) => conflicts.some((c, i) => wordsIn(c[side]).includes(w) && [side, 'both'].includes(choices[i]) === chosen)
    for (const [side, other, own, others] of [['mine', 'theirs', wordsIn(mine), wordsIn(theirs)], ['theirs', 'mine', wordsIn(theirs), wordsIn(mine)]]) {
      for (const w of own) if (!was.includes(w)) check(has.includes(w) !== asked(w, side, false), `${w} of ${side} is lost, or kept against the choice`)
      for (const w of was) {
        if (!own.includes(w)) check(!has.includes(w) || asked(w, other, true), `${side} deleted ${w}, and it is back`)
        else if (others.includes(w)) check(has.includes(w) || asked(w, side, false) || asked(w, other, false), `nobody deleted ${w}`)
      }
    }
    check(conflicts.length > 0 || new Set(has).size === has.length, 'a word is there twice')
    return result
  }

  const cases = {
    hunks() {
      const [a, b] = times(2, () => times(below(14), () => oneOf('abc')))
      const found = hunks(a, b)
      shown = { a, b, found }
      check(found.reduceRight((list, h) => list.toSpliced(h.from, h.to - h.from, ...b.slice(h.start, h.end)), a).join() === b.join(), 'the hunks do not lead to b')
      const common = a.reduce((row, x) => b.reduce((next, y, j) => [...next, x === y ? row[j] + 1 : Math.max(row[j + 1], next[j])], [0]), times(b.length + 1, () => 0)).at(-1)
      check(found.reduce((n, h) => n + h.to - h.from, 0) === a.length - common, 'the hunks are not the smallest')
      check(found.every((h, i) => i === 0 || h.from > found[i - 1].to), 'two hunks touch')
    },
    lines() {
      const [base, s] = [times(below(14), line), style()]
      merged(...[base, edited(base, editLines), edited(base, editLines)].map(lines => dress(lines.join('\n'), s)))
    },
    'different lines'() {
      const [lines, s] = [times(2 + below(9), word), style()]
      const [i, j] = [below(lines.length), below(lines.length)]
      const [base, m, t] = [dress(lines.join('\n'), s), word(), word()]
      const result = merged(base, base.replace(lines[i], m), base.replace(lines[j], t))
      check(i === j ? shown.conflicts.length === 1 : result === base.replace(lines[i], m).replace(lines[j], t), 'the result is not both changes')
    },
    json() {
      const [base, s] = [object(3), style()]
      const theirStyle = below(3) ? s : style()
      const sides = [stored(edited(base, editJSON), s), stored(edited(base, editJSON), theirStyle)]
      const result = merged(stored(base, s), ...sides)
      const places = owners(result)
      check(places.size === new Set(wordsIn(result)).size, 'a field is there twice')
      const wanted = sides.map(owners)
      if (!shown.conflicts.length) for (const [w, place] of places) check(wanted.some(side => side.get(w) === place), `${w} has moved to ${place}`)
      check(JSON.stringify(formatOf(result)) === JSON.stringify(formatOf(sides[1])), 'the format is not that of the stored value')
    },
    'different fields'() {
      const [a, b, s] = [object(2), object(2), style()]
      const [myA, theirB] = [edited(a, editJSON), edited(b, editJSON)]
      const both = (...parts) => stored({ fields: parts.map((v, i) => [`"${9 - i}"`, v]) }, s)
      const result = merged(both(a, b), both(myA, b), both(a, theirB))
      check(!shown.conflicts.length && result === both(myA, theirB), 'the result is not both changes, byte for byte')
    },
    'moved and edited'() {
      const elements = times(3 + below(3), () => ({ fields: [['"id"', word()], ['"a"', word()]] }))
      const [first, ...rest] = elements
      const sides = [rest, [...rest, { fields: [first.fields[0], ['"a"', word()]] }]]
      const s = style()
      merged(...[elements, ...below(2) ? sides : sides.reverse()].map(list => stored({ elements: list }, s)))
      check(shown.conflicts.length > 0, 'one side has deleted an element that the other has edited, and there is no conflict')
    },
    'uneven white space'() {
      const base = print(object(2), { unit: '', colon: '\0:\0', comma: '\0,\0' }).replaceAll('\0', () => oneOf(['', ' ', '\t ']))
      const [old, fresh] = [oneOf(wordsIn(base)), word()]
      shown = { base, old, fresh }
      check(fromEditor(toEditor(base).replace(old, fresh), formatOf(base), base) === base.replace(old, fresh), 'more than the edit has changed')
    },
  }
  for (let round = 0; round < rounds; round++) {
    for (const [name, run] of Object.entries(cases)) {
      try {
        run()
      } catch (error) {
        return `${name}, round ${round}: ${error.stack}`
      }
    }
  }
  return seen.conflicts < rounds / 4 || seen.clean < rounds ? 'the edits are too uniform: ' + JSON.stringify(seen) : ''
})
