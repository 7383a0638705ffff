// Keys and values are bytes. Here they are texts with one character for each byte, as atob makes them, so that they can be cut,
// joined and compared. This file turns them into what people read and type.
import { el } from './dom.js'

const encoder = new TextEncoder()

// bytesOf returns the bytes of a text that somebody has typed. \x00 to \xff stand for single bytes.
export function bytesOf(typed) {
  return typed.split(/(\\x[0-9a-fA-F]{2})/).map((part, i) =>
    i % 2 ? String.fromCharCode(parseInt(part.slice(2), 16)) : raw(part)).join('')
}

// raw returns the bytes of a text, as UTF-8.
export function raw(text) {
  const parts = []
  const encoded = encoder.encode(text)
  for (let i = 0; i < encoded.length; i += 8192) parts.push(String.fromCharCode(...encoded.subarray(i, i + 8192)))
  return parts.join('')
}

export const array = bytes => Uint8Array.from(bytes, c => c.charCodeAt(0))

// utf8 returns the text of bytes, or null if they are none. At most three bytes at the end may be missing if they are cut.
export function utf8(bytes, cut) {
  for (let less = 0; less <= (cut ? 3 : 0); less++) {
    try {
      return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(array(less ? bytes.slice(0, -less) : bytes))
    } catch { /* one byte less may be a text */ }
  }
  return null
}

// Characters that cannot be seen, or that change how others are shown: controls, marks of direction, blanks without a width.
const odd = /[\p{Cc}\p{Cf}\p{Co}\p{Cn}\p{Zl}\p{Zp}\u00a0\ufffc]/u

const escaped = bytes => Array.from(bytes, c => '\\x' + c.charCodeAt(0).toString(16).padStart(2, '0')).join('')

// split cuts bytes into texts and escapes, in turn.
function split(bytes) {
  const parts = ['']
  const add = (text, isEscape) => {
    if ((parts.length % 2 === 0) !== isEscape) parts.push('')
    parts[parts.length - 1] += text
  }
  for (let i = 0; i < bytes.length;) {
    const first = bytes.charCodeAt(i)
    const length = first < 0x80 ? 1 : first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2
    const piece = bytes.slice(i, i + length)
    const character = first < 0x80 ? piece : utf8(piece)
    if (character === null) {
      add(escaped(bytes[i]), true)
      i++
      continue
    }
    const literal = character === '\\' && /^\\x[0-9a-fA-F]{2}/.test(bytes.slice(i, i + 4))
    // A space can be seen only between two other characters.
    const blank = /\s/.test(character) && (i === 0 || i + length === bytes.length || bytes[i - 1] === ' ' || bytes[i + length] === ' ')
    const hidden = odd.test(character) || literal || blank
    add(hidden ? escaped(piece) : character, hidden)
    i += length
  }
  return parts
}

// plain returns bytes as people type them; bytesOf reads it back.
export const plain = bytes => split(bytes).join('')

// name shows the bytes of a key. Escapes look different from text.
export function name(bytes, attributes) {
  return el('bdi', { dir: 'ltr', class: 'name', ...attributes },
    split(bytes).map((part, i) => i % 2 ? el('span', { class: 'odd' }, part) : part))
}

/**
 * account shows the name of a user or a role. As in a key, blanks at its ends can be seen.
 * @param {string} text
 */
export const account = text => name(raw(text), { class: null })

/**
 * shellWord returns bytes as a shell reads them, or null if they contain the byte 0, which no argument can.
 * @param {string} bytes
 */
export function shellWord(bytes) {
  if (bytes.includes('\0')) return null
  const text = utf8(bytes)
  if (text !== null && /^[\p{L}\p{Nd}_@%+=:,./-]+$/u.test(text)) return text
  if (text !== null && !odd.test(text)) return "'" + text.replaceAll("'", "'\\''") + "'"
  return "$'" + bytes.replace(/[^ -~]|['\\]/g, c => '\\' + c.charCodeAt(0).toString(8).padStart(3, '0')) + "'"
}

// shown returns a text whose invisible characters can be seen. Lines and tabs stay.
export function shown(text) {
  return text.split(/((?![\n\t])[\p{Cc}\p{Cf}\p{Co}\p{Cn}\p{Zl}\p{Zp}\ufffc])/u).map((part, i) =>
    i % 2 ? el('span', { class: 'odd' }, '\\u{' + part.codePointAt(0).toString(16) + '}') : part)
}

const grouped = new Intl.NumberFormat('en')

// count returns a number with separators. Numbers of the API are texts, because they may be larger than JavaScript's.
export const count = n => grouped.format(BigInt(n ?? 0))

// size returns a number of bytes.
export function size(n) {
  n = Number(n ?? 0)
  if (n < 1000) return n + ' B'
  const unit = Math.min(4, Math.floor(Math.log10(n) / 3))
  const scaled = n / 1000 ** unit
  return (scaled < 10 ? scaled.toFixed(1) : Math.round(scaled)) + ' ' + ['', 'kB', 'MB', 'GB', 'TB'][unit]
}

// lasting returns a number of seconds.
export function lasting(seconds) {
  seconds = Math.round(Number(seconds))
  const parts = [[86400, 'd'], [3600, 'h'], [60, 'min'], [1, 's']].flatMap(([unit, word]) => {
    const n = Math.floor(seconds / unit)
    seconds -= n * unit
    return n ? [n + ' ' + word] : []
  })
  return parts.slice(0, 2).join(' ') || '0 s'
}

// progress says how many keys were looked at, of about how many.
export function progress(searched, all) {
  const [n, of] = [Number(searched ?? 0), Number(all ?? 0)]
  if (of < 1e6) return count(n) + (of > n ? ' of ' + count(of) : '') + ' keys'
  const millions = m => (m / 1e6).toFixed(m < 1e7 ? 1 : 0).replace(/\.0$/, '')
  return millions(n) + ' of ' + millions(of) + ' million keys'
}

// when returns a time that is given in nanoseconds since 1970, in the browser's time zone. It names the offset, so --at reads it on any machine.
export function when(nanoseconds) {
  if (!nanoseconds || nanoseconds === '0') return 'unknown'
  const date = new Date(Number(BigInt(nanoseconds) / 1000000n))
  return date.toLocaleDateString('sv') + ' ' + timeOfDay(date)
}

/** @type {(date: Date) => string} timeOfDay returns a time with its offset, as in 17:03:20+01:00. */
export const timeOfDay = date => date.toTimeString().replace(/ GMT(...)(..).*/, '$1:$2')

// changed says when a revision was made, or names it if the member does not remember its time. moment is in milliseconds since 1970.
export function changed(moment, revision) {
  if (!Number(moment)) return el('span', { title: 'The time of this revision is unknown' }, 'rev. ' + count(revision))
  const seconds = (Date.now() - Number(moment)) / 1000
  return el('time', { title: 'Revision ' + count(revision) + ', ' + when(String(moment) + '000000') },
    seconds < 5 ? 'just now' : lasting(seconds).split(' ').slice(0, 2).join(' ') + ' ago')
}

// plural returns a number with its noun.
export const plural = (n, one, many = one + 's') => count(n) + ' ' + (String(n) === '1' ? one : many)

/**
 * leaseID returns the ID of a lease as the commands print it.
 * @param {string} id in decimal digits
 */
export const leaseID = id => BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, '0')

// Keys in addresses of pages.
export const toAddress = bytes => Array.from(bytes, c =>
  /[A-Za-z0-9/_.~:-]/.test(c) ? c : '%' + c.charCodeAt(0).toString(16).padStart(2, '0')).join('')
export const fromAddress = text => text.replace(/%([0-9a-fA-F]{2})/g, (_, hex) => String.fromCharCode(parseInt(hex, 16)))

// Keys in addresses of calls.
export const toQuery = bytes => btoa(bytes).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')

// end returns the end of the range of keys that begin with a prefix, as requests have it.
export function end(prefix) {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const c = prefix.charCodeAt(i)
    if (c < 255) return prefix.slice(0, i) + String.fromCharCode(c + 1)
  }
  return '\0'
}

// range returns the fields of a request for all keys that begin with a prefix.
export const range = prefix => ({ key: btoa(prefix || '\0'), range_end: btoa(end(prefix)) })
