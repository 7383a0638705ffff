package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"holdfast/internal/testkit/servertest"
)

// Back, a reload and a copied link show Keys and History as they were left.
func TestViewsOutlastAReload(t *testing.T) {
	at, c := start(t)
	put(t, c, numbered("app:", 250)...)
	w := open(t)
	w.visit(at + "#/keys/")
	w.types("#delimiter", ":")
	w.until("document.querySelector('.below')")
	w.press("0003")
	w.press("Hex")
	w.press("Show more")
	w.sees("0249")
	w.until("(document.querySelector('.tree').scrollTop = 4500, history.state.tree.scroll === 4500)")
	const asChosen = "document.querySelector('#delimiter')?.value === ':' && document.querySelector('.pane :checked')?.parentNode.innerText === 'Hex'"
	const asLeft = asChosen + " && document.querySelector('.tree').scrollTop === 4500"
	link := value[string](w, "location.href")
	w.do(chromedp.Reload())
	w.until(asLeft)

	w.goTo("#/history/app:?all")
	w.hasRows(100)
	w.breaks("history/versions", false)
	w.press("Show older changes")
	w.sees("This member does not answer.")
	w.press("Close")
	w.press("Show older changes")
	w.hasRows(200)
	w.do(chromedp.Reload())
	w.hasRows(200)
	w.until("(history.back(), true)")
	w.until(asLeft)

	reader := open(t)
	reader.visit(link)
	reader.until(asChosen)
}

// Users and Leases follow the cluster, and the focus stays with its row.
func TestListsStayCurrent(t *testing.T) {
	at, c := start(t)
	ctx, do := servertest.Within(t), must(t)
	do(c.UserAdd(ctx, "bob", "bob's"))
	w := open(t)
	w.visit(at + "#/users")
	w.press("Editing")
	w.sees("Change roles")
	do(c.UserGrantRole(ctx, "bob", "root"))
	w.pressIn("bob", "Change roles")
	w.until("document.querySelector('dialog :checked')?.parentNode.innerText === 'root'")
	w.press("Cancel")
	w.refresh()
	w.until("document.querySelector('tbody .tag')?.innerText === 'root'")
	w.pressIn("bob", "Change password")
	w.types("dialog [name=password]", strings.Repeat("é", 37))
	w.types("dialog [name=repeated]", strings.Repeat("é", 37)+kb.Enter)
	w.sees("at most 72 bytes, and this one has 74")
	w.press("Cancel")

	chosen := grant(t, c, 600)
	grant(t, c, 900)
	w.press("Leases")
	w.hasRows(2)
	w.until("(document.querySelector('tbody button').focus(), true)")
	grant(t, c, 300) // which is listed first
	w.refresh()
	w.hasRows(3)
	if row := value[string](w, "document.activeElement.closest('tr')?.firstChild.innerText ?? ''"); row != fmt.Sprintf("%016x", chosen) {
		t.Errorf("the focus has moved from the lease %x to %q", chosen, row)
	}
	do(c.Revoke(ctx, chosen))
	w.refresh()
	w.hasRows(2)
	if value[bool](w, "document.activeElement.matches('button')") {
		t.Error("the focus has moved to the button of another lease")
	}
}

// An event that lasts, such as a burst of load, links to its own period.
func TestLinkOfABurst(t *testing.T) {
	at, _ := start(t)
	w := open(t)
	w.visit(at + "#/space/")
	w.until(`(real => window.fetch = (url, options) => {
		const asked = url.endsWith('browse/load') && JSON.parse(options.body)
		if (asked.limit) window.period = [asked.since, asked.until].join()
		return real(url, options)
	})(fetch)`)
	value[bool](w, `import('/console/events.js').then(({eventList}) =>
		Boolean(location.hash = eventList([{time: 1e12, until: '1000000030000', text: ''}]).querySelector('a').hash))`)
	w.until("window.period === '1000000000000,1000000030000'")
}
