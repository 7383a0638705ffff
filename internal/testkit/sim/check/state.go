package check

import (
	"slices"
	"sort"
	"strings"

	"holdfast/internal/lib/ident"
)

// state is the content of a store in the model of Linearizable. It is immutable: executing an
// operation creates another state.
//
// The revision of an unanswered write is unknown. Its rows have a symbol, which is a negative
// number, in place of the revision. As soon as an answer shows such a row, the symbol is replaced
// in all rows by the number in the answer. Until then, the mark of the symbol has the limits of
// that number.
type state struct {
	at      int64 // the highest revision in an answer so far; the store has at least this revision
	pending int   // unanswered writes since then; each needs a revision that no other write has
	rows    []row // the live keys, in order
	marks   []mark
	ended   []ident.LeaseID // leases that have ended
	hash    uint64
}

// row is a live key. create and mod may be symbols.
type row struct {
	key, value           string
	create, mod, version int64
	lease                ident.LeaseID
}

// mark bounds the number for a symbol: above < number < below. If below is 0, there is no upper
// bound yet.
type mark struct{ symbol, above, below int64 }

// finish removes the marks that no row needs and computes the hash.
func (s *state) finish() *state {
	s.marks = slices.DeleteFunc(s.marks, func(m mark) bool {
		return !slices.ContainsFunc(s.rows, func(r row) bool { return r.create == m.symbol || r.mod == m.symbol })
	})
	s.hash = uint64(s.at)*31 + uint64(s.pending)
	for _, r := range s.rows {
		// The revision names the write, so hashing the key and the value would add little.
		s.hash = (s.hash*1099511628211^uint64(r.mod))*1099511628211 ^ uint64(r.version)
	}
	for _, id := range s.ended {
		s.hash = s.hash*1099511628211 ^ uint64(id)
	}
	return s
}

func (s *state) equal(o *state) bool {
	return s.hash == o.hash && s.at == o.at && s.pending == o.pending && slices.Equal(s.rows, o.rows) && slices.Equal(s.marks, o.marks) &&
		slices.Equal(s.ended, o.ended)
}

func (s *state) String() string {
	var parts []string
	for _, r := range s.rows {
		parts = append(parts, r.kv().String())
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

func (r row) kv() *KV {
	return &KV{Key: r.key, Value: r.value, CreateRevision: ident.Revision(r.create), ModRevision: ident.Revision(r.mod), Version: r.version, Lease: r.lease}
}

func find(rows []row, key string) (at int, found bool) {
	return sort.Find(len(rows), func(i int) int { return strings.Compare(key, rows[i].key) })
}

// claims are the revisions that are known to belong to a write, so no other write can have one of
// them. own has those of the part that is being ordered. They must come in order, and none may be
// skipped.
type claims struct {
	sorted []int64
	own    []int64
}

// passes reports whether a step between two revisions would skip a write of the part.
func (c *claims) passes(from, to int64) bool {
	at, _ := slices.BinarySearch(c.own, from+1)
	return at < len(c.own) && c.own[at] <= to
}

func (c *claims) has(revision int64) bool {
	_, found := slices.BinarySearch(c.sorted, revision)
	return found
}

// free returns how many revisions in (above, upTo] do not belong to a known write.
func (c *claims) free(above, upTo int64) int {
	from, _ := slices.BinarySearch(c.sorted, above+1)
	to, _ := slices.BinarySearch(c.sorted, upTo+1)
	return int(upTo-above) - (to - from)
}

// step is an operation, or the end of a lease, in the model.
type step struct {
	op       *Operation
	answered bool
	known    int64         // revision of an unanswered operation, if an observation shows it
	expires  ident.LeaseID // if not 0, the step is the end of this lease
	symbol   int64
}

// run executes one step on a copy of a state. ok becomes false when something contradicts the
// answer.
type run struct {
	before   *state
	rows     []row
	claims   *claims
	step     *step
	revision int64 // revision of the changes
	header   int64 // revision in the header of the answer; 0 if there is none
	changed  bool
	ok       bool
	meaning  map[int64]int64 // numbers that the answer shows for symbols
	ended    []ident.LeaseID
}

// apply executes a step and returns the state after it, or nil if its answer is impossible in s.
func (s *state) apply(st *step, c *claims) *state {
	r := &run{before: s, rows: s.rows, claims: c, step: st, ok: true, ended: s.ended}
	switch {
	case st.answered:
		r.header = int64(st.op.revision())
		r.revision = r.header
	case st.known != 0:
		r.header, r.revision = st.known, st.known
	default:
		r.revision = st.symbol
	}
	if r.header != 0 && r.header < s.at {
		return nil
	}
	switch {
	case st.expires != 0:
		r.end(st.expires)
	case st.op.Range != nil:
		r.scan(st.op.Range, st.op.Range.Result)
	case st.op.Put != nil:
		r.put(st.op.Put, st.op.Put.Result)
	case st.op.Delete != nil:
		r.delete(st.op.Delete, st.op.Delete.Result)
	case st.op.Txn != nil:
		r.txn(st.op.Txn, st.op.Txn.Result)
	case st.op.Revoke != nil:
		r.end(st.op.Revoke.ID)
	case st.op.Grant != nil:
		// A grant is a step only if its id is granted more than once. It makes the lease exist
		// again.
		r.ended = slices.DeleteFunc(slices.Clone(r.ended), func(id ident.LeaseID) bool { return id == st.op.Grant.ID })
	}
	if !r.ok {
		return nil
	}
	return r.after()
}

// after returns the state after the step, or nil if its revision is impossible.
func (r *run) after() *state {
	s := r.before
	n := &state{at: s.at, pending: s.pending, rows: r.rows, marks: s.marks, ended: r.ended}
	if r.header == 0 {
		if !r.changed {
			if len(r.ended) == len(s.ended) {
				return s
			}
			return n.finish()
		}
		n.pending++
		n.marks = append(slices.Clip(s.marks), mark{r.step.symbol, s.at, 0})
		return n.finish()
	}
	last, below := r.header, r.header+1
	if r.changed {
		if r.header == s.at {
			return nil // a write has a revision of its own
		}
		last, below = r.header-1, r.header
	}
	if r.claims.passes(s.at, last) || s.pending > 0 && r.claims.free(s.at, last) < s.pending {
		return nil
	}
	if !r.changed && !r.step.answered {
		return nil // the operation is known to have changed something, but would change nothing here
	}
	n.at, n.pending = r.header, 0
	if len(s.marks) > 0 {
		n.marks = slices.Clone(s.marks)
		for i := range n.marks {
			if n.marks[i].below == 0 {
				n.marks[i].below = below
			}
		}
		n.resolve(r.meaning)
	}
	return n.finish()
}

// resolve replaces the symbols that an answer has shown by their numbers.
func (s *state) resolve(meaning map[int64]int64) {
	if len(meaning) == 0 {
		return
	}
	s.rows = slices.Clone(s.rows)
	for i := range s.rows {
		if m, shown := meaning[s.rows[i].create]; shown {
			s.rows[i].create = m
		}
		if m, shown := meaning[s.rows[i].mod]; shown {
			s.rows[i].mod = m
		}
	}
}
