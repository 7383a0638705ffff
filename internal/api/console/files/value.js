// What a value may be: a text, JSON, an object of Kubernetes, or bytes.
import { el } from './dom.js'
import { indent } from './json.js'
import { kindOf, yaml } from './kubernetes.js'
import { name, shown, utf8 } from './text.js'

// views returns the forms in which a value can be shown, the best first.
export function views(v) {
  return kindOf(v.value) ? [{ title: 'YAML', show: () => yaml(v) }, ...storedViews(v)] : storedViews(v)
}

// storedViews returns the forms that show the bytes of a value as they are.
function storedViews(v) {
  const cut = v.size > v.value.length
  const text = utf8(v.value, cut)
  const hex = { title: 'Hex', show: () => pre(dump(v.value)) }
  if (text === null) return [hex, { title: 'Text', show: () => pre(name(v.value)) }]
  const plain = { title: 'Text', show: () => v.size === 0 ? el('p', { class: 'dim' }, 'The value is empty.') : pre(shown(text)) }
  const neat = cut ? null : indent(text)
  return neat === null ? [plain, hex] : [{ title: 'JSON', show: () => pre(coloured(neat)) }, plain, hex]
}

const pre = (...lines) => el('pre', { tabindex: '0', 'aria-label': 'Value' }, lines)

// coloured sets the names of fields apart, which begin the lines that indent has made.
const coloured = neat => neat.split(/^( *"(?:[^"\\]|\\.)*")(?=: )/m).map((part, i) => i % 2 ? el('span', { class: 'field' }, shown(part)) : shown(part))

// dump writes bytes as numbers and letters, sixteen to a line.
export function dump(bytes) {
  const lines = []
  for (let at = 0; at < bytes.length; at += 16) {
    const piece = bytes.slice(at, at + 16)
    const numbers = Array.from(piece, c => c.charCodeAt(0).toString(16).padStart(2, '0')).join(' ')
    lines.push(at.toString(16).padStart(6, '0') + '  ' + numbers.padEnd(47) + '  ' + piece.replace(/[^ -~]/g, '.'))
  }
  return lines.join('\n')
}
