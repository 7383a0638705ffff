// What a page shows is read again every few seconds, while somebody looks at it.
import { fill } from './dom.js'

const interval = 5000 // ms between two looks

// repeat calls look now and again, and when editing is allowed or forbidden. It returns a function that looks at once, and one that ends it.
export function repeat(look) {
  let timer
  let ended = false
  const again = async () => {
    clearTimeout(timer)
    await look()
    clearTimeout(timer)
    if (!ended && !document.hidden) timer = setTimeout(again, interval)
  }
  const seen = () => document.hidden || again()
  document.addEventListener('visibilitychange', seen)
  document.addEventListener('editing', again)
  again()
  return [again, () => {
    ended = true
    clearTimeout(timer)
    document.removeEventListener('visibilitychange', seen)
    document.removeEventListener('editing', again)
  }]
}

const reachable = 'a, button, input, summary, [tabindex]'

/**
 * roleOf tells a control from the equal ones of other rows, wherever its row has moved.
 * @param {Element} control
 */
function roleOf(control) {
  const row = control.closest('tr, li')?.firstElementChild?.textContent
  return JSON.stringify([row, control.closest('[data-id]')?.dataset.id, control.textContent])
}

// renew replaces what is in an element, and leaves the reader in place: the focus, and how far a table is scrolled. While a text in it is
// selected, nothing changes, and it returns false. The focus never moves to another row,
// where Enter would revoke or delete something else.
export function renew(parent, ...children) {
  const selected = getSelection()
  if (!selected.isCollapsed && parent.contains(selected.anchorNode)) return false
  const role = roleOf(document.activeElement)
  const alike = () => [...parent.querySelectorAll(reachable)].filter(control => roleOf(control) === role)
  const focused = alike().indexOf(document.activeElement)
  const scrolled = Array.from(parent.querySelectorAll('.scroll'), e => e.scrollLeft)
  fill(parent, ...children)
  parent.querySelectorAll('.scroll').forEach((e, i) => e.scrollLeft = scrolled[i] ?? 0)
  if (focused < 0) return true
  const successor = alike()[focused] ?? Object.assign(parent, { tabIndex: -1 }) // Tab then goes on from here
  successor.focus({ preventScroll: true })
  return true
}
