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

const reachable = 'a, button, input, [tabindex]'

// renew replaces what is in an element, and leaves the reader in place: the focus, and how far a table is scrolled. While a text in it is
// selected, nothing changes.
export function renew(parent, ...children) {
  const selected = getSelection()
  if (!selected.isCollapsed && parent.contains(selected.anchorNode)) return
  const focused = [...parent.querySelectorAll(reachable)].indexOf(document.activeElement)
  const scrolled = Array.from(parent.querySelectorAll('.scroll'), e => e.scrollLeft)
  fill(parent, ...children)
  parent.querySelectorAll('.scroll').forEach((e, i) => e.scrollLeft = scrolled[i] ?? 0)
  if (focused >= 0) parent.querySelectorAll(reachable)[focused]?.focus({ preventScroll: true })
}
