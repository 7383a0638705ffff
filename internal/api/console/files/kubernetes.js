// Values that kube-apiserver has stored. The member turns them into YAML.
import { button, dialog, el, fill, problem } from './dom.js'
import * as api from './api.js'
import { diff } from './diff.js'
import { name, shown } from './text.js'

/**
 * A version of a key. Its value may be only the beginning.
 * @typedef {{key: string, value: string, size?: number|string, mod_revision?: string, revision?: string}} Version
 */

const maxSentBytes = 700000 // a larger value is read again by the member

/**
 * kindOf returns what the beginning of a value says about it, or null if it is not from Kubernetes.
 * @param {string} bytes
 * @returns {string|null}
 */
export function kindOf(bytes) {
  if (/^k8s:enc:[a-z]+:v\d+:/.test(bytes)) return 'Encrypted by kube-apiserver'
  const found = /^k8s\0\n[^]\n[^](?<version>[\w./-]+)\x12[^](?<kind>\w+)/.exec(bytes) ??
    /^\{"kind":"(?<kind>\w+)","apiVersion":"(?<version>[\w./-]+)"/.exec(bytes) ??
    /^\{"apiVersion":"(?<version>[\w./-]+)",(?:.{0,4000}?,)?"kind":"(?<kind>\w+)","metadata":/.exec(bytes)
  if (found) return `${found.groups.kind} (${found.groups.version})`
  // A Secret's data is also hidden if its JSON is indented, or has the data before the kind, as kubectl prints it.
  if (/^\{\s*"kind":\s*"Secret",\s*"apiVersion":\s*"v1"/.test(bytes)) return 'Secret (v1)'
  if (!/^\{\s*"apiVersion":\s*"v1",\s*"data":\s*\{/.test(bytes)) return null
  return /"kind":\s*"Secret"/.test(bytes) ? 'Secret (v1)' : bytes.includes('}') ? null : 'Object (v1)' // it is cut off before its kind
}

/**
 * decoded shows what show makes of the YAML of versions. Buttons add managed fields and the data of a Secret.
 * @param {(Version|null|undefined)[]} versions
 * @param {(texts: (string|undefined)[]) => Node|Node[]} show
 * @returns {HTMLElement}
 */
function decoded(versions, show) {
  const place = el('div', {}, el('p', { class: 'dim' }, 'Reading …'))
  const wanted = { secrets: false, managed: false }
  /** @param {Version} v */
  const source = v => v.value.length >= Number(v.size ?? 0) && v.value.length <= maxSentBytes
    ? { value: btoa(v.value) } : { key: btoa(v.key), revision: v.mod_revision ?? v.revision }
  /** @type {(option: 'secrets'|'managed', what: string) => HTMLElement} */
  const toggle = (option, what) => button((wanted[option] ? 'Hide ' : 'Show ') + what, () => {
    wanted[option] = !wanted[option]
    return read()
  }, { class: 'quiet' })
  const read = () => Promise.all(versions.map(v => v && api.send('object', { ...source(v), ...wanted }))).then(objects => {
    const texts = objects.map(o => o?.yaml)
    const unseen = texts.length === 2 && texts[0] === texts[1] && versions[0].value !== versions[1].value
    fill(place,
      el('div', { class: 'tools' }, objects.some(o => o?.secret) && toggle('secrets', 'the Secret’s data'), objects.some(o => o?.managed) && toggle('managed', 'managed fields')),
      unseen ? el('p', { class: 'note' }, 'The stored values differ, but only in what is hidden or encrypted here.') : show(texts))
  }, error => fill(place, problem(error)))
  read()
  return place
}

/**
 * yaml shows a version as YAML, with the names of fields in colour.
 * @param {Version} v
 * @returns {HTMLElement}
 */
export const yaml = v => decoded([v], ([text]) => el('pre', { tabindex: '0', 'aria-label': 'Value' },
  text.split(/(?<=^[ -]*)([\w"][\w./"-]*)(?=:(?: |$))/m).map((part, i) => i % 2 ? el('span', { class: 'field' }, part) : shown(part))))

/**
 * yamlDiff compares two versions as YAML. One of them may be absent.
 * @param {Version|null|undefined} a
 * @param {Version|null|undefined} b
 * @returns {HTMLElement}
 */
export const yamlDiff = (a, b) => decoded([a, b], texts => diff(...texts))

/**
 * yamlButton names the kind of a version, and opens it in a dialog.
 * @param {Version} v
 * @returns {HTMLElement}
 */
export const yamlButton = v => button(kindOf(v.value), () => {
  dialog('Revision ' + v.mod_revision, close => [el('p', {}, name(v.key)), yaml(v), el('div', { class: 'tools' }, button('Close', close))])
}, { class: 'quiet', title: 'Show as YAML' })
