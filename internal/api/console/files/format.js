// What a value has beside its content, which a text field would lose or make hard to edit.
import { indent, isJSON, respace } from './json.js'

/**
 * @typedef {object} Format
 * @property {boolean} oneLine JSON on one line, which is edited and compared indented
 * @property {boolean} crlf lines end with CR LF
 * @property {boolean} finalNewline
 * @property {boolean} bom it begins with a byte order mark
 */

/** @param {string} stored */
const body = stored => stored.replace(/^\ufeff/, '').replaceAll('\r\n', '\n')

/**
 * @param {string} stored
 * @returns {Format}
 */
export function formatOf(stored) {
  const text = body(stored)
  return { oneLine: !text.trim().includes('\n') && isJSON(text), crlf: stored.includes('\r\n'), finalNewline: text.endsWith('\n'), bom: stored.startsWith('\ufeff') }
}

/**
 * toEditor returns a value as it is edited.
 * @param {string} stored
 */
export const toEditor = stored => formatOf(stored).oneLine && indent(body(stored)) || body(stored)

/**
 * fromEditor returns the value to store for an edited text. For an unchanged text and format, that is the original.
 * @param {string} text
 * @param {Format} format
 * @param {string} original whose white space JSON on one line keeps
 */
export function fromEditor(text, format, original) {
  if (format.oneLine) text = respace(text, body(original)) ?? text
  if (format.finalNewline) text = withNewline(text)
  else text = text.slice(0, text.split('').findLastIndex(c => c !== '\n') + 1)
  return (format.bom ? '\ufeff' : '') + (format.crlf ? text.replaceAll('\n', '\r\n') : text)
}

/** @param {string} text */
export const withNewline = text => text === '' || text.endsWith('\n') ? text : text + '\n'
