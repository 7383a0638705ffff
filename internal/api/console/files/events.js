// The events of the members' records, as “holdfast events” shows them.
import { el } from './dom.js'
import * as api from './api.js'
import { shown } from './text.js'

/** @typedef {{time: number, until?: string, kind: string, text: string, incident?: boolean}} Event times are ms since 1970; an event that lasts has until */
/** @typedef {{member: string, reason: string, silent?: boolean}} Gap */

/**
 * readEvents returns the newest events of a period, the oldest first. Users without the role root get none.
 * @param {{since: number, until?: number, limit?: number, incidents?: boolean}} request
 * @returns {Promise<{events: Event[], gaps: Gap[], more: boolean}>}
 */
export async function readEvents(request) {
  const story = api.session.root ? await api.call('browse/events', { ...request, without_merged: true }) : {}
  const events = (story.events ?? []).map((/** @type {Event} */ e) => ({ ...e, time: Number(e.time) }))
  return { events, gaps: story.gaps ?? [], more: Boolean(story.more) }
}

/**
 * moment writes a local time, with its date unless that is today.
 * @param {number} time
 */
export function moment(time) {
  const date = new Date(time)
  const today = date.toDateString() === new Date().toDateString()
  const day = today ? '' : date.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' }) + ' '
  return day + date.toLocaleTimeString('en-GB')
}

/**
 * eventList lists events, the newest first. Each time links to the load around it.
 * @param {Event[]} events
 */
export const eventList = events => el('ul', { class: 'events' }, events.toReversed().map(e =>
  el('li', { class: e.incident ? 'incident' : null },
    el('a', { href: '#/load/at=' + e.time + (e.until ? '&until=' + e.until : ''), title: 'Show the load at this time' }, moment(e.time)),
    el('span', {}, shown(e.text)))))

/**
 * gapList says whose records are missing.
 * @param {Gap[]} [gaps]
 */
export const gapList = (gaps = []) => gaps.map(g => el('p', { class: 'bad' },
  shown(`The record of ${g.member} is ${g.silent ? 'missing' : 'incomplete'}: ${g.reason}.`)))
