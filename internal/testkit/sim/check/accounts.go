package check

import (
	"slices"
	"strings"

	"holdfast/internal/lib/ident"
)

// Accounts checks that all reports of one change agree: the answer of the write, every watcher,
// every read, and every member at the end. It also checks that every change has a cause: either an
// operation that a client requested, or the end of a lease, which deletes all keys of that lease
// and no others.
type Accounts struct{}

// Name returns "accounts".
func (Accounts) Name() string { return "accounts" }

// Judge collects all reports and compares them.
func (a Accounts) Judge(h *History) Verdict {
	v := Verdict{Checker: a.Name()}
	t := timelineOf(h)
	for _, fault := range t.faults {
		v.violate("%s", fault)
	}
	causes := newCauses(h)
	for r := ident.Revision(2); r <= t.last; r++ {
		c := t.changes[r]
		if c == nil || !c.whole {
			v.Undecided++
			continue
		}
		v.Judged++
		if c.op != nil {
			continue
		}
		if !causes.explain(t, r, c) {
			v.violate("revision %d (%s) has no cause: nobody asked for it, and it is not the end of a lease", r, c.text())
		}
	}
	return v
}

func (c *change) text() string {
	var parts []string
	for key, f := range c.rows {
		if f.delete {
			parts = append(parts, "delete "+key)
		} else {
			parts = append(parts, "put "+f.kv.String())
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// causes are the unanswered operations, which may explain a change, and the granted leases.
type causes struct {
	open    []*Operation
	granted map[ident.LeaseID]bool
	puts    map[keyValue]bool
}

func newCauses(h *History) *causes {
	c := &causes{granted: map[ident.LeaseID]bool{}, puts: map[keyValue]bool{}}
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.Grant != nil && o.Outcome != Refused {
			c.granted[o.Grant.ID] = true
		}
		if o.Outcome == Unknown && o.writes() {
			c.open = append(c.open, o)
			o.each(func(asked, _ TxnOp) {
				if asked.Put != nil {
					c.puts[keyValue{asked.Put.Key, asked.Put.Value}] = true
				}
			})
		}
	}
	return c
}

// explain reports whether one unanswered operation, or the end of one lease, can have made the
// change.
func (c *causes) explain(t *timeline, r ident.Revision, ch *change) bool {
	for key, f := range ch.rows {
		if !f.delete && !c.puts[keyValue{key, f.kv.Value}] {
			return false
		}
	}
	return c.byHand(ch) || c.leaseEnds(t, r, ch)
}

// byHand reports whether an unanswered operation can have made the change.
func (c *causes) byHand(ch *change) bool {
	return slices.ContainsFunc(c.open, func(o *Operation) bool { return o.couldMake(ch) })
}

// couldMake reports whether an operation can have made exactly these changes. That is so if one of
// its branches requests each of them, and the changes include every put of that branch.
func (o *Operation) couldMake(ch *change) bool {
	for _, branch := range o.branches() {
		puts := map[string]string{}
		var gone []*Delete
		for _, op := range branch {
			switch {
			case op.Put != nil:
				puts[op.Put.Key] = op.Put.Value
			case op.Delete != nil:
				gone = append(gone, op.Delete)
			}
		}
		fits := true
		for key, f := range ch.rows {
			value, put := puts[key]
			switch {
			case !f.delete:
				fits = fits && put && value == f.kv.Value
			default:
				fits = fits && !put && slices.ContainsFunc(gone, func(d *Delete) bool { return inside(key, d.Key, d.End) })
			}
		}
		for key := range puts {
			fits = fits && ch.rows[key] != nil
		}
		if fits {
			return true
		}
	}
	return false
}

// branches returns all paths that an operation can take, each as a list of simple operations.
func (o *Operation) branches() [][]TxnOp {
	return branchesOf(TxnOp{o.Range, o.Put, o.Delete, o.Txn})
}

func branchesOf(op TxnOp) [][]TxnOp {
	if op.Txn == nil {
		return [][]TxnOp{{op}}
	}
	var all [][]TxnOp
	for _, branch := range [][]TxnOp{op.Txn.Then, op.Txn.Else} {
		ways := [][]TxnOp{nil}
		for _, inner := range branch {
			var longer [][]TxnOp
			for _, way := range ways {
				for _, more := range branchesOf(inner) {
					longer = append(longer, append(slices.Clip(way), more...))
				}
			}
			ways = longer
		}
		all = append(all, ways...)
	}
	return all
}

// leaseEnds reports whether the change deletes exactly the keys of one lease. If the keys before
// the change are not fully known, it reports true.
func (c *causes) leaseEnds(t *timeline, r ident.Revision, ch *change) bool {
	if !t.known(1, r-1) {
		return len(c.granted) > 0
	}
	var lease ident.LeaseID
	for key, f := range ch.rows {
		before, _ := t.get(key, r-1)
		if !f.delete || before == nil || before.Lease == 0 || lease != 0 && before.Lease != lease || !c.granted[before.Lease] {
			return false
		}
		lease = before.Lease
	}
	for key := range t.keys {
		if ch.rows[key] == nil {
			if kv, certain := t.get(key, r-1); certain && kv != nil && kv.Lease == lease {
				return false
			}
		}
	}
	return lease != 0
}
