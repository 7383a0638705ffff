package etcdfile

import (
	"bytes"
	"container/heap"
	"io"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/radix"
	"holdfast/internal/state/mvcc"
)

// sorter sorts changes by revision, which is etcd's order, because the store has them by key. It sorts as many as fit
// into memory, and writes them to the spool as a run. spool.merge then reads the runs together.
type sorter struct {
	spool   *spool
	runs    []run
	values  []byte // of changes; used again for each run
	changes []sortedChange
}

type sortedChange struct {
	revision   ident.Revision
	sub        uint32
	deleted    bool
	start, end int // of its value in sorter.values
}

// sortedChangeBytes is the memory of a sortedChange.
const sortedChangeBytes = 32

// sortBytes is how much is sorted in memory at first. The amount grows with the number of runs, so
// that not too many are read at the same time: 50 GB make about 600 runs.
const sortBytes = 16 << 20

// add adds a change. One without a key becomes an empty record, with which etcdutl raises the revision.
func (s *sorter) add(c mvcc.Change) error {
	size := len(c.Key) + len(c.Row.Encoded)
	if len(s.values)+size+len(s.changes)*sortedChangeBytes > sortBytes*(1+len(s.runs)/64) {
		if err := s.flush(); err != nil {
			return err
		}
	}
	start := len(s.values)
	if cap(s.values)-start < size {
		s.values = slices.Grow(s.values, start) // append alone would grow it in many small steps
	}
	if len(s.changes) == cap(s.changes) {
		s.changes = slices.Grow(s.changes, len(s.changes))
	}
	switch {
	case c.Deleted:
		s.values = append(s.values, encodeDelete(c.Key)...)
	case c.Row.Exists():
		s.values = c.Row.AppendEtcd(s.values)
	}
	s.changes = append(s.changes, sortedChange{c.Revision, c.Sub, c.Deleted, start, len(s.values)})
	return nil
}

// flush writes the changes in memory as a run. Changes with the same numbers stay in the order in which they came.
func (s *sorter) flush() error {
	radix.Sort(s.changes,
		func(c *sortedChange) uint64 { return uint64(c.revision) },
		func(c *sortedChange) uint64 { return uint64(c.sub) },
		func(c *sortedChange) uint64 { return uint64(c.start) })
	var key []byte
	r, err := s.spool.addRun(len(s.changes), func(i int) ([]byte, []byte) {
		c := &s.changes[i]
		key = appendRevision(key[:0], c.revision, uint64(c.sub), c.deleted)
		return key, s.values[c.start:c.end]
	})
	s.runs, s.changes, s.values = append(s.runs, r), s.changes[:0], s.values[:0]
	return err
}

// merge calls visit for the records of some runs in the order of their keys. Of equal keys, that of the earlier run
// comes first. The key is valid until visit returns. The value is the next size bytes of values. The caller may read
// it later, but must read the values in the order of the calls.
func (s *spool) merge(runs []run, visit func(key []byte, size int, values io.Reader) error) error {
	var readers runHeap
	for _, r := range runs {
		reader := s.open(r)
		if err := reader.next(); err == nil {
			readers = append(readers, reader)
		} else if err != io.EOF {
			return err
		}
	}
	for heap.Init(&readers); len(readers) > 0; {
		first := readers[0]
		if err := visit(first.key, first.size, first.values); err != nil {
			return err
		}
		switch err := first.next(); err {
		case nil:
			heap.Fix(&readers, 0)
		case io.EOF:
			heap.Pop(&readers)
		default:
			return err
		}
	}
	return nil
}

// runHeap is a heap.Interface that has the reader with the smallest key first.
type runHeap []*runReader

func (h *runHeap) Len() int      { return len(*h) }
func (h *runHeap) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *runHeap) Push(r any)    { *h = append(*h, r.(*runReader)) }

func (h *runHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	order := bytes.Compare(a.key, b.key)
	return order < 0 || order == 0 && a.at < b.at
}

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
