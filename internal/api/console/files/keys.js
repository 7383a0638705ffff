// The tree of keys. Each level is read when it is opened, a page at a time.
import { button, el, empty, fill, problem } from './dom.js'
import * as api from './api.js'
import { bytesOf, changed, count, fromAddress, name, plain, progress, size, toAddress } from './text.js'
import { newKey, removeAll } from './edit.js'
import { keyPane } from './key.js'
import { record } from './route.js'

const pageSize = 200
const delay = 150 // ms between a keystroke and what it does

// The tree on the screen. It stays when only another key of it is opened.
let tree = null
let delimiter = '/'

export function keys(rest) {
  const [root, key] = rest.split('?').map(fromAddress)
  if (!tree?.element.isConnected || tree.root !== root) tree = new Tree(root)
  tree.open(key)
  return [tree.element, () => {
    if (location.hash.startsWith('#/keys/' + toAddress(tree.root))) return
    tree.stop.abort()
  }]
}

class Tree {
  constructor(root) {
    this.stop = new AbortController()
    this.prefix = el('input', {
      type: 'search', id: 'prefix', value: plain(root), placeholder: 'all keys', autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false',
      'aria-keyshortcuts': '/', title: 'Type the beginning of a key. \\x00 stands for a byte. Shortcut: /',
    })
    this.cut = el('input', { id: 'delimiter', value: plain(delimiter), size: 2, spellcheck: 'false', title: 'What ends a name. Nothing: every key has its own line.' })
    this.part = el('input', { type: 'search', id: 'part', autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false', title: 'Lists the keys with the prefix whose names contain this, in any case' })
    this.part.addEventListener('input', later(() => this.go(this.root)))
    this.prefix.addEventListener('input', later(() => this.go(bytesOf(this.prefix.value))))
    for (const field of [this.prefix, this.part]) {
      field.addEventListener('keydown', e => {
        if (e.key !== 'Enter' && e.key !== 'ArrowDown') return
        e.preventDefault()
        this.rows()[0]?.focus()
      })
    }
    this.cut.addEventListener('input', later(() => {
      delimiter = bytesOf(this.cut.value)
      this.go(this.root)
    }))
    this.body = el('div', { role: 'treegrid', 'aria-label': 'Keys', class: 'tree' })
    this.body.addEventListener('keydown', e => this.press(e))
    this.changes = el('span', { class: 'actions' })
    api.onEditing(this.changes, () => fill(this.changes, api.session.editing ? [
      button('New key', () => newKey(this.root, key => { this.go(this.root); this.open(key) })),
      button('Delete all …', () => this.root ? removeAll(this.root, () => this.go(this.root)) : fill(this.status, 'Type the prefix of the keys to delete first.')),
    ] : null))
    this.status = el('div', { class: 'dim status', role: 'status' })
    this.pane = el('section', { class: 'pane', 'aria-label': 'Key' })
    this.element = el('div', { class: 'split' },
      el('section', { 'aria-label': 'Tree' },
        el('div', { class: 'tools' },
          el('label', { class: 'wide' }, el('span', {}, 'Prefix'), this.prefix),
          el('label', { class: 'wide' }, el('span', {}, 'Contains'), this.part),
          el('label', {}, el('span', {}, 'Delimiter'), this.cut),
          button('Reload', () => this.go(this.root), { title: 'Read the tree again' }), this.changes),
        this.status, this.body),
      this.pane)
    this.go(root)
  }

  rows() { return this.body.querySelectorAll('[role=row][tabindex]') }

  // go shows the keys that begin with a prefix.
  go(root) {
    this.stop.abort()
    this.stop = new AbortController()
    this.root = root
    this.lookAt(this.key)
    fill(this.body, el('div', { role: 'row', class: 'head' },
      ['Name', 'Keys', 'Size', 'Changed'].map(title => el('span', { role: 'columnheader' }, title))))
    if (this.part.value) return this.search(this.part.value, this.body.lastChild, '')
    const start = root.slice(0, delimiter ? root.lastIndexOf(delimiter) + delimiter.length : 0)
    return this.load({ prefix: root, label: delimiter && root.includes(delimiter) ? root.slice(start.length) : root, depth: 1 }, this.body.lastChild, '')
  }

  // lookAt puts what is shown into the address, so that it can be kept and sent.
  lookAt(key) {
    this.key = key
    record('#/keys/' + toAddress(this.root) + (key === undefined ? '' : '?' + toAddress(key)), 'tree')
  }

  // load reads a page of a level and puts it behind a row. after is the last name that is there already.
  async load(level, behind, after) {
    const stop = this.stop.signal
    const lines = new Map()
    let last = behind
    const wait = setTimeout(() => fill(this.status, 'Reading …'), 200)
    try {
      await api.stream('browse/level', {
        prefix: btoa(level.prefix), delimiter: btoa(delimiter), after: btoa(after), limit: String(pageSize), figures: true,
      }, part => {
        if (stop.aborted) return
        clearTimeout(wait)
        const first = lines.size === 0
        for (const n of part.names ?? []) {
          const bytes = atob(n.name ?? '')
          let line = lines.get(bytes)
          if (!line) {
            line = new Line(this, level, bytes, n.below)
            lines.set(bytes, line)
            last.after(line.row)
            last = line.row
          }
          line.figures(n)
        }
        if (!first) return
        if (part.more) {
          const end = [...lines.keys()].at(-1)
          last.after(this.more(level.depth, before => this.load(level, before, end)))
        }
        fill(this.status)
        this.reachable()
        const groups = [...lines.values()].filter(l => l.below)
        if (level.depth === 1 && !after && groups.length === 1) groups[0].toggle()
        if (lines.size === 0 && level.depth === 1) {
          fill(this.status, this.root
            ? empty('No key begins with this.', 'Shorten the prefix, or check whether you may read such keys.')
            : empty('There are no keys yet.', 'Write one: ', el('code', {}, 'holdfast put greeting hello')))
        }
      }, stop)
    } catch (error) {
      if (!stop.aborted) fill(this.status, problem(error))
    } finally {
      clearTimeout(wait)
    }
  }

  // search lists the keys whose names contain a text. The server looks for them, and says how far it is.
  async search(text, last, after) {
    const run = this.stop
    const halt = button('Stop', () => run.abort(), { class: 'quiet' })
    const far = el('span', {}, 'Searching …')
    fill(this.status, far, ' ', halt)
    let found = after ? 1 : 0
    try {
      await api.stream('browse/search', { prefix: btoa(this.root), text, after: btoa(after), limit: String(pageSize) }, part => {
        if (run !== this.stop) return
        for (const n of part.keys ?? []) {
          const line = new Line(this, { prefix: '', depth: 1 }, atob(n.name ?? ''), false)
          line.figures(n)
          last.after(line.row)
          last = line.row
          found++
        }
        fill(far, 'Searched ' + progress(part.searched, part.all) + '.')
        if (part.more) last.after(this.more(1, before => this.search(text, before, before.key)))
        this.reachable()
      }, run.signal)
      halt.remove()
      if (!found) fill(this.status, empty('No name contains this.', far))
    } catch (error) {
      if (run === this.stop) fill(this.status, run.signal.aborted ? [far, ' Stopped.'] : problem(error))
    }
  }

  // more makes the line that reads on.
  more(depth, read) {
    const line = el('div', { role: 'row', tabindex: '-1', class: 'more', 'aria-level': depth }, el('span', { role: 'gridcell' }, 'Show more'))
    line.style.setProperty('--depth', depth)
    line.onclick = async () => {
      const before = line.previousSibling
      line.remove()
      await read(before)
      focus(before.nextSibling ?? before)
    }
    return line
  }

  // reachable lets the Tab key reach the tree.
  reachable() {
    if (!this.body.querySelector('[tabindex="0"]')) this.rows()[0]?.setAttribute('tabindex', '0')
  }

  // open shows a key beside the tree.
  open(key) {
    this.lookAt(key)
    this.element.classList.toggle('opened', key !== undefined)
    for (const row of this.body.querySelectorAll('[aria-selected=true]')) row.setAttribute('aria-selected', 'false')
    if (key === undefined) {
      fill(this.pane, empty('No key is open.', 'Choose one with a click, or with the arrow keys.'))
      return
    }
    for (const row of this.rows()) if (row.key === key) row.setAttribute('aria-selected', 'true')
    fill(this.pane, keyPane(key, { close: () => this.shut(), written: () => this.go(this.root) }))
  }

  // shut leaves the key, which covers the tree on small screens.
  shut() {
    const row = this.body.querySelector('[aria-selected=true]')
    this.open(undefined)
    if (row) focus(row)
  }

  press(event) {
    const row = event.target.closest('[role=row]')
    const rows = [...this.rows()]
    const at = rows.indexOf(row)
    const level = Number(row.getAttribute('aria-level'))
    const expanded = row.getAttribute('aria-expanded')
    const moves = {
      ArrowDown: () => rows[at + 1], ArrowUp: () => rows[at - 1] ?? this.prefix, Home: () => rows[0], End: () => rows.at(-1),
      PageDown: () => rows[Math.min(at + 20, rows.length - 1)], PageUp: () => rows[Math.max(at - 20, 0)],
      ArrowRight: () => expanded === 'false' ? row.click() : expanded === 'true' ? rows[at + 1] : null,
      ArrowLeft: () => expanded === 'true' ? row.click() : rows.slice(0, at).findLast(r => Number(r.getAttribute('aria-level')) < level),
      Enter: () => row.click(), ' ': () => row.click(),
    }
    if (!moves[event.key] || event.ctrlKey || event.altKey || event.metaKey) return
    event.preventDefault()
    const to = moves[event.key]()
    if (!to) return
    focus(to)
    // Where there is room for both, the key is shown beside the tree at once.
    if (to.key !== undefined && matchMedia('(min-width: 56rem)').matches) this.soon(to)
  }

  soon(row) {
    clearTimeout(this.pending)
    this.pending = setTimeout(() => row === document.activeElement && this.open(row.key), delay)
  }
}

// Line is one name of a level: a key, or all keys below.
class Line {
  constructor(tree, level, bytes, below) {
    this.cells = [0, 1, 2].map(() => el('span', { role: 'gridcell', class: 'number' }))
    const full = level.prefix + bytes
    const label = (level.label ?? '') + bytes
    this.row = el('div', {
      role: 'row', tabindex: '-1', 'aria-level': level.depth, 'aria-expanded': below ? 'false' : null, 'aria-selected': below ? null : String(full === tree.key),
      class: below ? 'below' : 'key',
    }, el('span', { role: 'gridcell', class: 'label' }, label === '' ? el('i', {}, 'the prefix itself') : name(label)), this.cells)
    this.row.style.setProperty('--depth', level.depth)
    this.below = below
    if (below) {
      this.toggle = () => {
        const open = this.row.getAttribute('aria-expanded') === 'true'
        this.row.setAttribute('aria-expanded', String(!open))
        if (!open) return tree.load({ prefix: full, depth: level.depth + 1 }, this.row, '')
        while (Number(this.row.nextSibling?.getAttribute('aria-level')) > level.depth) this.row.nextSibling.remove()
      }
      this.row.onclick = () => {
        focus(this.row)
        this.toggle()
      }
    } else {
      this.row.key = full
      this.row.onclick = () => {
        focus(this.row)
        tree.open(full)
      }
    }
  }

  // figures shows how much there is. Figures that still grow are marked.
  figures(n) {
    const [keys, bytes, last] = this.cells
    const known = n.exact || Number(n.keys) > 0
    const sign = n.exact ? '' : '≥ '
    keys.textContent = n.below ? known ? sign + count(n.keys) : '…' : ''
    bytes.textContent = known ? sign + size(n.bytes) : '…'
    fill(last, known ? changed(n.time, n.changed) : '…')
    this.row.classList.toggle('growing', !n.exact)
  }
}

// focus moves the one place of the tree that the Tab key reaches.
function focus(element) {
  if (element.getAttribute('role') === 'row') {
    element.parentNode.querySelector('[tabindex="0"]')?.setAttribute('tabindex', '-1')
    element.setAttribute('tabindex', '0')
  }
  element.focus()
}

function later(f) {
  let timer
  return () => {
    clearTimeout(timer)
    timer = setTimeout(f, delay)
  }
}

addEventListener('keydown', event => {
  if (event.key !== '/' || event.target.closest?.('input, textarea, dialog') || event.ctrlKey || event.metaKey) return
  const field = document.getElementById('prefix')
  if (!field) return
  event.preventDefault()
  field.select()
})
