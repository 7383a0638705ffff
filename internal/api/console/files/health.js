// The health of the cluster: one request every few seconds, for the mark in the header and for the pages that show more of it.
import { el, fill } from './dom.js'
import * as api from './api.js'
import { renew, repeat } from './repeat.js'
import { count, lasting } from './text.js'

/**
 * @typedef {{health: string, sentence: string, source: string, finding: string, steps: {text: string, command?: string}[], next: string}} Verdict
 * @typedef {{id: string, severity: string, sentence: string, advice: string, member?: string, memberName?: string}} Finding
 * @typedef {{verdict: Verdict, members: object[], findings: Finding[], facts: {name: string, text: string}[]}} Summary see doctor.Summary
 * @typedef {{summary?: Summary, at?: number, error?: Error}} Health the last summary, when it came, and why there is no newer one
 */

/** @type {Record<string, string>} */
export const words = { healthy: 'Healthy', warning: 'Warnings', degraded: 'Degraded', unavailable: 'Unavailable', unknown: 'No answer' }

/** The mark in the header, and a line below it that appears while something is broken. */
export const healthMark = el('a', { class: 'health', href: '#/overview' })
export const healthBanner = el('div', { class: 'banner', role: 'status' })

const timeout = 15000 // ms after which the member counts as silent

/** @type {Set<(health: Health) => void>} */
const readers = new Set()
/** @type {Health} */
let health = {}
/** @type {[() => Promise<void>, () => void] | null} */
let polling = null
// Requests are numbered, so that a late answer does not replace a newer one.
let asked = 0
let answered = 0

async function look() {
  const mine = ++asked
  let now
  try {
    // Only a page that shows the summary keeps the session alive.
    now = { summary: await api.send(readers.size ? 'cluster' : 'health', {}, AbortSignal.timeout(timeout)), at: Date.now() }
  } catch (error) {
    now = { ...health, error }
  }
  if (mine < answered) return
  answered = mine
  health = now
  const { verdict, members } = health.summary ?? {}
  api.setStale(verdict?.health === 'unavailable' || members?.find(m => m.id === api.session.id)?.role === 'no leader')
  draw()
}

function draw() {
  const { health: state, sentence } = health.error ? { health: 'unknown', sentence: health.error.message } : health.summary?.verdict ?? {}
  healthMark.dataset.health = healthBanner.dataset.health = state ?? ''
  healthMark.title = sentence ?? ''
  fill(healthMark, words[state] ?? 'Checking …')
  const text = !state || state === 'healthy' || state === 'warning' || readers.size ? '' : sentence + ' What to do'
  if (healthBanner.textContent !== text) renew(healthBanner, text && [sentence, ' ', el('a', { href: '#/overview' }, 'What to do')] || null)
  if (state) readers.forEach(read => read(health))
}

/**
 * observe calls read with the health, now and whenever it was read again.
 * @param {(health: Health) => void} read
 * @returns {[() => Promise<void>, () => void]} a function that reads it at once, and one that ends the calls
 */
export function observe(read) {
  readers.add(read)
  draw()
  if (health.summary) polling?.[0]()
  return [async () => polling?.[0](), () => {
    readers.delete(read)
    draw()
  }]
}

let identity = '' // for which the health was read; root is told more than others

api.whenSession(s => {
  if (s.identity === identity) return
  identity = s.identity
  polling?.[1]()
  answered = ++asked
  health = {}
  draw()
  polling = s.signIn ? null : repeat(look)
})

/**
 * withRole returns the state of a member for a table. That of an observer says so, because its faults matter less.
 * @param {{observer?: boolean}} m
 * @param {string} state
 */
export const withRole = (m, state) => m.observer && state !== 'observer' ? 'observer, ' + state : state

/**
 * lag says how far a member is behind: in entries, and for an observer also in time.
 * @param {{behind: number, observer?: boolean, lagSeconds?: number}} m
 */
export function lag({ behind, observer, lagSeconds = 0 }) {
  if (!observer) return count(behind)
  return count(behind) + ' (' + (lagSeconds < 10 ? lagSeconds.toFixed(1) + ' s' : lasting(lagSeconds)) + ')'
}
