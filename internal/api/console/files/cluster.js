// The members, the alarms, and what is wrong.
import { button, dialog, el, empty, fill, problem, row, table } from './dom.js'
import * as api from './api.js'
import { ask, changeLabel, form, textField } from './form.js'
import { lag, observe, withRole } from './health.js'
import { advice, manualLink } from './overview.js'
import { renew } from './repeat.js'
import { count, lasting, shown, size } from './text.js'

export function cluster() {
  const findings = el('section', { 'aria-label': 'Findings' })
  const members = el('section', { 'aria-label': 'Members' }, el('p', { class: 'dim' }, 'Asking the members …'))
  const said = el('div', { 'aria-live': 'polite' })
  const [look, stop] = observe(({ summary: c, error }) => {
    fill(said, error && problem(error))
    if (!c) return
    renew(findings, found(c, () => look()))
    renew(members, el('h2', {}, 'Members'), list(c.members, () => look()), el('p', { class: 'dim small' }, 'Cluster format version ' + c.machineVersion))
  })
  return [el('div', { class: 'page' }, said, members, findings), stop]
}

// found lists what is wrong, in the sentences of “holdfast doctor”.
function found({ findings, alarms }, look) {
  const disarm = alarms.length && api.session.editing ? el('p', {}, button('Disarm the alarms', () => confirm('Disarm all alarms?',
    'An alarm is raised again if its cause remains.', 'Disarm', async () => {
      for (const a of alarms) await api.call('maintenance/alarm', { action: 'DEACTIVATE', memberID: String(BigInt('0x' + a.member)), alarm: a.type })
    }, look))) : null
  if (!findings.length) return el('p', { class: 'good' }, el('strong', {}, 'No problems found.'), ' These are the checks of ', el('code', {}, 'holdfast doctor'), '.')
  // Findings with the same advice, such as one for each member, share an entry.
  const groups = [...new Set(findings.map(f => f.severity + f.advice))].map(kind => findings.filter(f => f.severity + f.advice === kind))
  return [el('h2', {}, 'Problems'), el('ul', { class: 'findings' }, groups.map(group => el('li', { class: group[0].severity },
    group.map(f => el('p', {}, el('strong', {}, f.severity === 'error' ? 'Error: ' : 'Warning: '), shown(f.sentence))),
    el('p', { class: 'dim' }, advice(group[0].advice), ' ', manualLink(group[0].id))))), disarm]
}

function list(all, look) {
  if (!all.length) return empty('No members.')
  const columns = [['Member', 'main'], ['Role'], ['Version'], ['Lag', 'number'], ['Revision', 'number'], ['DB size', 'number'], ['Disk free', 'number'], ['Uptime', 'number'], ['Data'],
    api.session.editing ? [''] : null]
  return table(columns, all.map(m => {
    const who = [shown(m.name || 'not started yet'), m.id === api.session.id ? el('span', { class: 'dim' }, ' (this one)') : null,
      el('div', { class: 'dim small' }, m.id, ' · ', shown((m.clientURLs ?? m.peerURLs ?? []).join(', ')))]
    const act = api.session.editing ? actions(m, all, look) : null
    if (m.silent) {
      return el('tr', {}, el('th', { scope: 'row', class: 'main' }, who), el('td', { colspan: 8, class: m.older ? 'dim' : 'bad' }, m.observer ? 'Observer. ' : null,
        'No report: ', shown(m.silent)), columns.at(-1) && el('td', {}, act))
    }
    return row(columns, [who, withRole(m, m.role), shown(m.version), lag(m), count(m.revision), size(m.bytes),
      [size(m.freeBytes), el('span', { class: 'dim' }, ' of ' + size(m.diskBytes))], lasting(Date.now() / 1000 - m.started),
      dataState(m), act])
  }))
}

/**
 * dataState says how a member's data compares with the cluster's.
 * @param {{role: string, quarantined: boolean}} m
 * @returns {HTMLElement | string}
 */
function dataState(m) {
  if (m.role === 'diverged') return el('span', { class: 'bad' }, 'has writes that the leader lacks')
  return m.quarantined ? el('span', { class: 'bad' }, 'differs: quarantined') : 'consistent'
}

// actions are what can be done about a member from here: root may repair it, give it a vote, or replace it.
function actions(m, list, look) {
  if (m.older) return null
  if (m.role === 'diverged') return null // it refuses a repair, because its data may be the newest
  if (m.quarantined) return button('Repair', () => confirm('Repair ' + m.name + '?', 'It discards its data and copies it from the other members. It serves clients again when the copy is verified.', 'Repair',
    () => api.send('repair', { id: m.id }), look))
  if (m.observer) return null // it is not meant to vote; “holdfast member roles” changes that
  if (m.learner) {
    const gone = list.filter(o => o.silent && !o.older && !o.learner)
    return m.silent ? [m.name ? null : button('How to start it', () => start(m)), ' ', remove(m, look)] : gone.length === 1
      ? button('Let it replace ' + (gone[0].name || gone[0].id), () => confirm('Replace ' + gone[0].name + '?', m.name + ' becomes a voting member and ' + gone[0].name + ' is removed, in one step.', 'Replace',
        () => change({ operation: 'PROMOTE', id: m.id }, { operation: 'REMOVE', id: gone[0].id }), look))
      : button('Promote', () => confirm('Promote ' + m.name + '?', 'It becomes a voting member.', 'Promote', () => change({ operation: 'PROMOTE', id: m.id }), look))
  }
  return m.silent ? button('Replace', () => replace(m, look)) : null
}

const change = (...steps) => api.send('members', { steps })

const remove = (m, look) => button('Remove', () => confirm('Remove this learner?', 'It does not vote, so the quorum is not affected.', 'Remove', () => change({ operation: 'REMOVE', id: m.id }), look))

// confirm does something after the user has agreed.
const confirm = (title, text, label, go, done) => ask(title, { body: el('p', {}, shown(text)), label, go, done })

// replace adds a learner for a member that is gone. When it runs and has caught up, it can take the other one's vote.
const replace = (m, look) => dialog('Replace ' + (m.name || m.id), close => {
  const url = el('input', { type: 'url', required: true, placeholder: 'http://10.0.0.4:2380' })
  const label = named()
  const fields = el('fieldset', {}, el('label', {}, 'Name of the new member', label), el('label', {}, 'Peer URL of the new member', url))
  const place = el('div', {}, form({
    body: [el('p', {}, 'The new member joins as a learner, so the quorum is not affected while it catches up.'), fields],
    submit: changeLabel(el('button', { class: 'first' }), 'Add the new member'), cancel: button('Cancel', close),
    async go() {
      await api.startEditing()
      if (!fields.disabled) {
        await launch(label.value, [url.value]) // which fails if no member could start at this URL
        await change({ operation: 'ADD_LEARNER', peerURLs: [url.value] })
      }
      fields.disabled = true // the member is added, even if the next request fails
      fill(place, await launch(label.value, [url.value]), el('div', { class: 'tools' }, button('Close', close)))
      await look()
    },
  }))
  return place
})

const named = () => textField({ required: true })

// launch says how to start a member that was added.
async function launch(name, peerURLs) {
  const { command, files } = await api.send('launch', { name, peerURLs })
  return [el('p', {}, 'Start ', shown(name), ' on its machine, in an empty directory' + (files ? ' with its certificates:' : ':')), el('pre', { tabindex: '0', 'aria-label': 'Command' }, shown(command)),
    el('p', { class: 'dim' }, api.session.root ? 'Files that the command names must exist on that machine. ' : 'Add the settings of the other members, which only the role root sees. ',
      / --peers(-file)?=/.test(command) ? 'It joins and gets its vote by itself.' : 'When it has caught up, finish the replacement on this page.')]
}

// start asks for the name of a member that was added and has not been started.
const start = m => dialog('Start the new member', close => {
  const label = named()
  const place = el('div', {}, form({
    body: el('label', {}, 'Name of the new member', label), submit: el('button', { class: 'first' }, 'Show the command'), cancel: button('Cancel', close),
    go: async () => fill(place, await launch(label.value, m.peerURLs), el('div', { class: 'tools' }, button('Close', close))),
  }))
  return place
})
