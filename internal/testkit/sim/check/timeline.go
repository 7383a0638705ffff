package check

import (
	"fmt"
	"maps"
	"slices"

	"holdfast/internal/lib/ident"
)

// timeline is the history of the keys, revision by revision, as far as the observations show it:
// answers to writes, events, and rows in reads. Reads, Watches and Kept compare their observations
// with it. Accounts checks that the reports of each change agree.
type timeline struct {
	last    ident.Revision
	changes map[ident.Revision]*change
	keys    map[string][]ident.Revision // revisions at which each key has changed, in order
	faults  []string                    // reports that contradict each other

	unknown []ident.Revision // revisions whose changes are not all known, in order
}

// change is what is known about one revision.
type change struct {
	rows  map[string]*fact
	whole bool       // rows has all changes of the revision
	op    *Operation // the operation whose answer has this revision
}

// fact is what is known about the change of a key at a revision.
type fact struct {
	delete bool
	kv     KV
	full   bool // all fields of kv are known; otherwise only value and lease
	by     string
}

// timelineOf returns the timeline of a history. Checkers share it, so they must not change it.
func timelineOf(h *History) *timeline {
	if h.timeline != nil {
		return h.timeline
	}
	return newTimeline(h)
}

// newTimeline collects the observations of a history.
func newTimeline(h *History) *timeline {
	t := &timeline{changes: map[ident.Revision]*change{}, keys: map[string][]ident.Revision{}}
	for i := range h.Operations {
		t.answer(&h.Operations[i])
	}
	for i := range h.Watchers {
		t.watched(&h.Watchers[i])
	}
	for i := range h.Finals {
		for j := range h.Finals[i].Live {
			t.row(&h.Finals[i].Live[j], fmt.Sprintf("the end of member %v", h.Finals[i].Member), true)
		}
	}
	for r, c := range t.changes {
		t.last = max(t.last, r)
		for key := range c.rows {
			t.keys[key] = append(t.keys[key], r)
		}
	}
	for _, list := range t.keys {
		slices.Sort(list)
	}
	t.replay()
	for r := ident.Revision(2); r <= t.last; r++ {
		if c := t.changes[r]; c == nil || !c.whole {
			t.unknown = append(t.unknown, r)
		}
	}
	return t
}

func (t *timeline) at(r ident.Revision) *change {
	c := t.changes[r]
	if c == nil {
		c = &change{rows: map[string]*fact{}}
		t.changes[r] = c
	}
	return c
}

func (t *timeline) fault(format string, args ...any) {
	t.faults = append(t.faults, fmt.Sprintf(format, args...))
}

// addFact adds a fact, or compares it with the existing one.
func (t *timeline) addFact(r ident.Revision, key string, f fact) {
	c := t.at(r)
	have := c.rows[key]
	switch {
	case have == nil:
		c.rows[key] = &f
	case have.delete != f.delete, !f.delete && (have.kv.Value != f.kv.Value || have.kv.Lease != f.kv.Lease),
		!f.delete && have.full && f.full && have.kv != f.kv:
		t.fault("revision %d of key %q: %s says %s, %s says %s", r, key, have.by, have, f.by, &f)
	case f.full && !have.full:
		*have = f
	}
}

func (f *fact) String() string {
	if f.delete {
		return "deleted"
	}
	return f.kv.String()
}

// row adds a row from an observation. lease says whether the observation includes the row's lease.
func (t *timeline) row(kv *KV, by string, lease bool) {
	if kv.ModRevision <= 0 {
		t.fault("%s shows key %q modified at revision %d", by, kv.Key, kv.ModRevision)
		return
	}
	if lease {
		t.addFact(kv.ModRevision, kv.Key, fact{kv: *kv, full: true, by: by})
	}
}

// answer adds the observations in the answer of an operation.
func (t *timeline) answer(o *Operation) {
	if o.Outcome != Done {
		return
	}
	r := o.revision()
	by := fmt.Sprintf("operation #%d", o.ID)
	if o.changed() {
		c := t.at(r)
		if c.op != nil {
			t.fault("revision %d was given to two writes: %v and %v", r, c.op, o)
			return
		}
		c.op = o
	}
	final := map[string]*fact{} // the last change of each key in the transaction
	o.each(func(asked, result TxnOp) {
		switch {
		case asked.Range != nil && result.Range != nil && result.Range.Result != nil && !asked.Range.KeysOnly:
			for i := range result.Range.Result.KVs {
				if kv := &result.Range.Result.KVs[i]; kv.ModRevision != r || !o.changed() {
					t.row(kv, by, true)
				}
			}
		case asked.Put != nil:
			final[asked.Put.Key] = &fact{kv: KV{Key: asked.Put.Key, Value: asked.Put.Value, Lease: asked.Put.Lease, ModRevision: r}, by: by}
			if result.Put != nil && result.Put.Result != nil && result.Put.Result.Prev != nil {
				t.row(result.Put.Result.Prev, by, true)
			}
		case asked.Delete != nil && result.Delete != nil && result.Delete.Result != nil:
			d := result.Delete.Result
			if d.Deleted == 1 && asked.Delete.End == "" {
				final[asked.Delete.Key] = &fact{delete: true, by: by}
			}
			for i := range d.Prev {
				final[d.Prev[i].Key] = &fact{delete: true, by: by}
				if d.Prev[i].ModRevision != r {
					t.row(&d.Prev[i], by, true)
				}
			}
		}
	})
	if o.Txn != nil && len(final) > 1 && o.deletes() {
		return // The transaction may delete a key and put it again. replay determines the result.
	}
	for key, f := range final {
		t.addFact(r, key, *f)
	}
}

// deletes reports whether the executed branch contains a delete.
func (o *Operation) deletes() (deletes bool) {
	o.each(func(asked, _ TxnOp) { deletes = deletes || asked.Delete != nil })
	return deletes
}

// watched adds the events of a watcher.
func (t *timeline) watched(w *Watcher) {
	by := fmt.Sprintf("watcher %d", w.ID)
	all := everything(w.Key, w.End) && !w.NoPut && !w.NoDelete
	// A transaction that deletes a key and puts it again causes two events, of which the last one
	// counts. A watcher without puts cannot tell whether a delete is the last change.
	stands := map[given]*WatchEvent{}
	var order []given
	for i := range w.Responses {
		for j := range w.Responses[i].Events {
			e := &w.Responses[i].Events[j]
			r := e.KV.ModRevision
			if r <= 1 {
				t.fault("%s was given an event of key %q at revision %d", by, e.KV.Key, r)
				continue
			}
			g := given{key: e.KV.Key, revision: r}
			if stands[g] == nil {
				order = append(order, g)
			}
			stands[g] = e
			if e.Prev != nil {
				t.row(e.Prev, by+" (previous value)", true)
			}
			if all {
				t.at(r).whole = true
			}
		}
	}
	for _, g := range order {
		if e := stands[g]; !e.Delete || !w.NoPut {
			t.addFact(g.revision, g.key, fact{delete: e.Delete, kv: e.KV, full: !e.Delete, by: by})
		}
	}
	if !all {
		return
	}
	// The fragments of the last revision may be incomplete.
	if n := len(w.Responses); n > 0 && w.Responses[n-1].Fragment && len(w.Responses[n-1].Events) > 0 {
		events := w.Responses[n-1].Events
		t.at(events[len(events)-1].KV.ModRevision).whole = false
	}
}

// replay executes the revisions in order while everything is known. It determines what the answers
// do not contain (create revisions, versions, keys deleted by a range delete), and compares the
// observations with it.
func (t *timeline) replay() {
	s := (&state{at: 1}).finish()
	for r := ident.Revision(2); r <= t.last; r++ {
		c := t.changes[r]
		if c == nil {
			return
		}
		switch {
		case c.op != nil && c.op.Revoke == nil:
			next := s.apply(&step{op: c.op, answered: true}, &claims{})
			if next == nil {
				if c.whole {
					t.fault("%v is impossible after revision %d, when the keys were %.500v", c.op, r-1, s)
				}
				return
			}
			t.settle(r, c, s, next)
			s = next
		case c.whole:
			s = t.advance(r, c, s)
		default:
			return
		}
	}
}

// settle adds the changes of a replayed operation to the timeline.
func (t *timeline) settle(r ident.Revision, c *change, before, after *state) {
	by := fmt.Sprintf("the answer of %v", c.op)
	rows := map[string]*fact{}
	for _, row := range after.rows {
		if row.mod == int64(r) {
			rows[row.key] = &fact{kv: *row.kv(), full: true, by: by}
		}
	}
	for _, row := range before.rows {
		if _, found := find(after.rows, row.key); !found {
			rows[row.key] = &fact{delete: true, by: by}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(c.rows)) {
		if rows[key] == nil && !(c.rows[key].delete && c.op.Txn != nil) {
			t.fault("revision %d: %s tells of key %q (%v), which %v did not change", r, c.rows[key].by, key, c.rows[key], c.op)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if c.whole && c.rows[key] == nil {
			t.fault("revision %d: %v changed key %q (%v), and a watcher of everything was not told", r, c.op, key, rows[key])
		}
		if c.rows[key] == nil {
			list := append(t.keys[key], r)
			slices.Sort(list)
			t.keys[key] = list
		}
		t.addFact(r, key, *rows[key])
		*c.rows[key] = *rows[key]
	}
	c.whole = true
}

// advance applies the events of a watcher of all keys to the state, and checks their create
// revisions and versions.
func (t *timeline) advance(r ident.Revision, c *change, s *state) *state {
	n := &state{at: int64(r), rows: slices.Clone(s.rows)}
	for _, key := range slices.Sorted(maps.Keys(c.rows)) {
		f := c.rows[key]
		at, found := find(n.rows, key)
		if f.delete {
			if found {
				n.rows = slices.Delete(n.rows, at, at+1)
			} else if c.op == nil {
				t.fault("revision %d: %s tells that key %q was deleted, which was not there", r, f.by, key)
			}
			continue
		}
		row := row{key, f.kv.Value, int64(f.kv.CreateRevision), int64(r), f.kv.Version, f.kv.Lease}
		if found {
			again := f.kv.CreateRevision == r && f.kv.Version == 1 // deleted and put in one transaction
			if f.full && !again && (row.create != n.rows[at].create || row.version != n.rows[at].version+1) {
				t.fault("revision %d: %s says %v, but it was %v before", r, f.by, f, n.rows[at].kv())
			}
			n.rows[at] = row
			continue
		}
		if f.full && (row.create != int64(r) || row.version < 1) {
			t.fault("revision %d: %s says %v, but there was no such key before", r, f.by, f)
		}
		n.rows = slices.Insert(n.rows, at, row)
	}
	return n.finish()
}

// known reports whether all changes of the revisions in (above, upTo] are known.
func (t *timeline) known(above, upTo ident.Revision) bool {
	if upTo > t.last {
		return false
	}
	from, _ := slices.BinarySearch(t.unknown, above+1)
	return from == len(t.unknown) || t.unknown[from] > upTo
}

// get returns the row of a key at a revision, or nil if there was none. certain reports whether the
// result is known to be right.
func (t *timeline) get(key string, r ident.Revision) (kv *KV, certain bool) {
	list := t.keys[key]
	at, found := slices.BinarySearch(list, r)
	if !found {
		at--
	}
	if at < 0 {
		return nil, t.known(1, r)
	}
	f := t.changes[list[at]].rows[key]
	certain = t.known(list[at], r)
	switch {
	case f.delete:
		return nil, certain
	case !f.full:
		return nil, false
	}
	return &f.kv, certain
}
