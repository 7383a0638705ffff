package archive

import (
	"bytes"
	"container/heap"
	"fmt"
	"io"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/storage/store"
)

// Merge reads several files as one: all their rows in order, each once.
type Merge struct {
	files readerHeap
	begun bool
	row   Row
	key   []byte // the memory of row.Key
	err   error
}

type readerHeap []*Reader

func (f readerHeap) Len() int { return len(f) }
func (f readerHeap) Less(i, j int) bool {
	a, b := &f[i].row, &f[j].row
	c := a.compare(b)
	return c < 0 || c == 0 && a.UnixTime > b.UnixTime // the row that knows more comes first
}
func (f readerHeap) Swap(i, j int) { f[i], f[j] = f[j], f[i] }
func (f *readerHeap) Push(x any)   { *f = append(*f, x.(*Reader)) }
func (f *readerHeap) Pop() any {
	last := (*f)[len(*f)-1]
	*f = (*f)[:len(*f)-1]
	return last
}

// NewMerge returns a Merge of files that nobody has read from yet.
func NewMerge(readers []*Reader) *Merge { return &Merge{files: append(readerHeap{}, readers...)} }

// Next moves to the next row. It returns false at the end and after an error; see Err.
func (m *Merge) Next() bool {
	if !m.begun {
		m.begun = true
		all := m.files
		m.files = nil
		for _, r := range all {
			if r.Next() {
				m.files = append(m.files, r)
			} else if m.err == nil {
				m.err = r.Err()
			}
		}
		heap.Init(&m.files)
	}
	for m.err == nil && len(m.files) > 0 {
		r := m.files[0]
		same := m.row.Key != nil && m.row.compare(&r.row) == 0
		if !same {
			m.key = append(m.key[:0], r.row.Key...)
			m.row = r.row
			m.row.Key = m.key
		}
		if r.Next() {
			heap.Fix(&m.files, 0)
		} else {
			m.err = r.Err()
			heap.Pop(&m.files)
		}
		if !same {
			return true
		}
	}
	return false
}

// Row returns the current row. Its key is valid until the next call of Next.
func (m *Merge) Row() *Row { return &m.row }

// Err returns the first error of a file, or nil if all of them were read to their ends. A row that
// Next has returned counts only if there is no error in the end.
func (m *Merge) Err() error { return m.err }

// Target is a state that can be read from a Plan's files. A restore point is a position with recorded leases, users and roles.
type ResolvedTarget struct {
	Revision ident.Revision // of the keys
	Index    ident.Index    // of the restore point whose leases, users and roles are taken
	// Since is the index of the restore point before, if Revision lies between the two, and otherwise 0.
	// Leases that have ended since are taken, too: their keys may still be there.
	LeasesSince ident.Index
}

// VisitState calls visit for each record of a target, in the order of keys. At is the revision of a
// version of a user's key. The key is valid during the call.
func VisitState(m *Merge, t ResolvedTarget, visit func(r *Row) error) error {
	s := stateReader{target: t, visit: visit}
	for m.Next() {
		if err := s.add(m.Row()); err != nil {
			return err
		}
	}
	if err := m.Err(); err != nil {
		return err
	}
	return s.endKey()
}

// stateReader selects the row that each key has in the target.
type stateReader struct {
	target ResolvedTarget
	visit  func(r *Row) error

	family   byte
	complete [2]uint64 // the last index at which all records of the family were listed, as of Index and of Since
	now      candidate // as of Index or Revision
	before   candidate // as of Since
	key      []byte
}

// candidate is the newest row of a key up to some revision or index.
type candidate struct {
	row   Row
	found bool
}

func (p *candidate) take(r *Row, until uint64) {
	if !p.found && r.At <= until {
		p.row, p.found = *r, true
	}
}

// add takes the next row. Versions of keys are selected by revision, all other records by log index.
func (s *stateReader) add(r *Row) error {
	if !bytes.Equal(r.Key, s.key) || s.key == nil {
		if err := s.endKey(); err != nil {
			return err
		}
		if len(r.Key) == 0 {
			return fmt.Errorf("%w: a row has no key", ErrDamaged)
		}
		if r.Key[0] != s.family {
			s.family, s.complete = r.Key[0], [2]uint64{}
		}
		s.key = append(s.key[:0], r.Key...)
	}
	if s.family == store.FamilyVersion {
		s.now.take(r, uint64(s.target.Revision))
		return nil
	}
	s.now.take(r, uint64(s.target.Index))
	s.before.take(r, uint64(s.target.LeasesSince))
	return nil
}

// endKey passes on the record that a key has in the target, if it has one. A key of one byte is a family (a kind of
// records) alone. Its row says that the whole family was listed then, so older rows are void.
func (s *stateReader) endKey() error {
	now, before := s.now, s.before
	s.now, s.before = candidate{}, candidate{}
	if len(s.key) == 1 {
		s.complete = [2]uint64{now.row.At, before.row.At}
		return nil
	}
	there := func(p *candidate, complete uint64) bool { return p.found && !p.row.Deleted && p.row.At >= complete }
	r := &now.row
	if !there(&now, s.complete[0]) {
		if s.family != store.FamilyLease || !there(&before, s.complete[1]) {
			return nil
		}
		r = &before.row
	}
	r.Key = s.key
	return s.visit(r)
}

// Join merges consecutive files into one of a higher level. Each file begins before or where the previous one ends. The readers must
// be unread.
func MergeFiles(out io.Writer, level Level, readers []*Reader) (size int64, err error) {
	last := readers[len(readers)-1].Header
	header := Header{Level: level, MachineVersion: last.MachineVersion, BackupID: last.BackupID, Start: readers[0].Header.Start}
	var points []RestorePoint
	at := header.Start
	for _, r := range readers {
		invariant.Check(!at.Before(r.Header.Start), "a file that begins after %v is joined to one that ends at %v", r.Header.Start, at)
		for _, point := range r.RestorePoints {
			if at.Before(point.Position) {
				points = append(points, point)
				at = point.Position
			}
		}
	}
	w := NewWriter(out, header, points)
	m := NewMerge(readers)
	for m.Next() {
		if err := w.Add(m.Row()); err != nil {
			return 0, err
		}
	}
	if err := m.Err(); err != nil {
		return 0, err
	}
	return w.Close()
}
