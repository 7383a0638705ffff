package history

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// setRow copies the fields of a put from its row, and with value also its value.
func setRow(v *holdfastpb.Version, row mvcc.Row, value bool) {
	v.CreateRevision, v.Version, v.Lease, v.Size = int64(row.Create), row.Version, int64(row.Lease), int64(len(row.Value()))
	if value {
		v.Value = row.Value()
	}
}

// setAuthor sets who has made a change. cause says why the cluster itself has deleted the key.
func setAuthor(v *holdfastpb.Version, c *command.Caller, cause string) {
	v.User, v.Certificate, v.Address, v.Through, v.Cause = c.User, c.Certificate, c.Address, c.Through, cause
}

// unixNano returns a time as the API has it, which is 0 for the zero Time.
func unixNano(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// position is a position in the order of versions: newest revision first, and by key within a revision.
type position struct {
	revision ident.Revision // 0 stands for the beginning
	key      []byte         // in this revision after this key; after the whole revision if it is empty
}

// passed reports whether a version lies before or at p.
func (p *position) passed(key []byte, rev ident.Revision) bool {
	return p.revision != 0 && (rev > p.revision || rev == p.revision && (len(p.key) == 0 || bytes.Compare(key, p.key) <= 0))
}

type query struct {
	interval command.Interval
	after    position
	since    ident.Revision // none before it
	until    ident.Revision // none after it
	limit    int
	values   bool
}

// PageBytes bounds the memory of a page (Y3). With long keys or values a page has fewer versions than were asked for.
const PageBytes = 8 << 20

// page keeps the first versions of a result, out of many that come in any order. It is a heap whose root is the last version.
type page struct {
	query query
	found []*holdfastpb.Version
	bytes int
	more  bool // there are versions after those that were kept
}

func (p *page) Len() int           { return len(p.found) }
func (p *page) Less(i, j int) bool { return compare(p.found[i], p.found[j]) > 0 }
func (p *page) Swap(i, j int)      { p.found[i], p.found[j] = p.found[j], p.found[i] }
func (p *page) Push(x any)         { p.found = append(p.found, x.(*holdfastpb.Version)) }
func (p *page) Pop() any {
	last := p.found[len(p.found)-1]
	p.found = p.found[:len(p.found)-1]
	return last
}

// last returns the last version of a page that is not empty.
func (p *page) last() *holdfastpb.Version { return p.found[0] }

func compare(a, b *holdfastpb.Version) int {
	return cmp.Or(cmp.Compare(b.Revision, a.Revision), bytes.Compare(a.Key, b.Key))
}

// overhead is the memory of a version or key beside its bytes.
const overhead = 200

func memoryOf(v *holdfastpb.Version) int { return len(v.Key) + len(v.Value) + overhead }

// wants reports whether a version matches the query and would be kept, given those that the page already has.
func (p *page) wants(key []byte, rev ident.Revision) bool {
	if rev < p.query.since || rev > p.query.until || p.query.after.passed(key, rev) {
		return false
	}
	return !p.more || compare(&holdfastpb.Version{Key: key, Revision: int64(rev)}, p.last()) < 0
}

// add adds a version for which wants was true, and drops the last ones beyond the limit or PageBytes.
func (p *page) add(v *holdfastpb.Version) {
	heap.Push(p, v)
	p.bytes += memoryOf(v)
	for len(p.found) > p.query.limit || p.bytes > PageBytes && len(p.found) > 1 {
		p.more = true
		p.bytes -= memoryOf(heap.Pop(p).(*holdfastpb.Version))
	}
}

func (p *page) sorted() []*holdfastpb.Version {
	slices.SortFunc(p.found, compare)
	return p.found
}
