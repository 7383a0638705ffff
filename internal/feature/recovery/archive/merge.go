package archive

import (
	"bytes"
	"container/heap"
	"io"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/storage/store"
)

// readerHeap orders readers by their current rows.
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

// eachMergedRow merges the sorted rows of several files, and calls visit for each in order; a row that several files have is
// visited once. The readers must be unread. Damage may show only at the end of a file, so after an error the caller must discard
// what it was given.
func eachMergedRow(readers []*Reader, visit func(*Row) error) error {
	var open readerHeap
	for _, r := range readers {
		if r.Next() {
			open = append(open, r)
		} else if err := r.Err(); err != nil {
			return err
		}
	}
	heap.Init(&open)
	var last Row
	for len(open) > 0 {
		r := open[0]
		if last.compare(&r.row) != 0 {
			last.Key, last.At = append(last.Key[:0], r.row.Key...), r.row.At
			if err := visit(&r.row); err != nil {
				return err
			}
		}
		if r.Next() {
			heap.Fix(&open, 0)
		} else if err := r.Err(); err != nil {
			return err
		} else {
			heap.Pop(&open)
		}
	}
	return nil
}

// ResolvedTarget is a recovery target in the terms in which files are read.
type ResolvedTarget struct {
	Revision ident.Revision // of the keys
	Index    ident.Index    // of the restore point whose leases, users and roles are taken
	// LeasesSince is the index of the previous restore point if Revision lies between the two, and otherwise 0.
	// Leases that have ended since then are taken too, because their keys may still be there.
	LeasesSince ident.Index
}

// VisitState calls visit for each record that the files have at a target, in the order of keys. The key is valid
// during the call. The readers must be unread.
func VisitState(readers []*Reader, target ResolvedTarget, visit func(r *Row) error) error {
	s := stateReader{target: target, visit: visit}
	if err := eachMergedRow(readers, s.add); err != nil {
		return err
	}
	return s.endKey()
}

// stateReader selects the row that each key has in the target.
type stateReader struct {
	target ResolvedTarget
	visit  func(r *Row) error

	key     []byte
	current candidate // as of the target's Revision or Index
	earlier candidate // as of its LeasesSince
}

// candidate is the newest row of the current key up to some revision or index.
type candidate struct {
	row   Row
	found bool
	// listedAt is the last index at which a file has listed all records of the key's family. Older rows are void.
	listedAt uint64
}

// exists reports whether the key has a record.
func (c *candidate) exists() bool { return c.found && !c.row.Deleted && c.row.At >= c.listedAt }

// offer takes a row if it is the first that is not after until. The rows of a key come from new to old.
func (c *candidate) offer(r *Row, until uint64) {
	if !c.found && r.At <= until {
		c.row, c.found = *r, true
	}
}

// add takes the next of the merged rows; at a new key it first emits the previous one. The first byte of a key is its family:
// versions of keys, leases, or users and roles. Versions are selected by the target's revision, the others by its log index.
func (s *stateReader) add(r *Row) error {
	if !bytes.Equal(r.Key, s.key) {
		if err := s.endKey(); err != nil {
			return err
		}
		if !bytes.HasPrefix(s.key, r.Key[:1]) { // another family begins
			s.current.listedAt, s.earlier.listedAt = 0, 0
		}
		s.key = append(s.key[:0], r.Key...)
		s.current, s.earlier = candidate{listedAt: s.current.listedAt}, candidate{listedAt: s.earlier.listedAt}
	}
	if r.Key[0] == store.FamilyVersion {
		s.current.offer(r, uint64(s.target.Revision))
		return nil
	}
	s.current.offer(r, uint64(s.target.Index))
	s.earlier.offer(r, uint64(s.target.LeasesSince))
	return nil
}

// endKey is called after the last row of a key, and visits the record that the key has at the target, if any. A key of one byte
// is a marker instead: at its index a file has listed all records of that kind (leases, or users and roles), so older rows are
// void.
func (s *stateReader) endKey() error {
	s.current.row.Key, s.earlier.row.Key = s.key, s.key
	switch {
	case len(s.key) == 1:
		s.current.listedAt, s.earlier.listedAt = s.current.row.At, s.earlier.row.At
	case s.current.exists():
		return s.visit(&s.current.row)
	case s.earlier.exists() && s.key[0] == store.FamilyLease: // the lease has ended just now, and the target may still have its keys
		return s.visit(&s.earlier.row)
	}
	return nil
}

// MergeFiles merges consecutive files into one of a higher level. Each file begins before or where the previous one ends. The readers must
// be unread.
func MergeFiles(out io.Writer, level Level, readers []*Reader) (size int64, err error) {
	last := readers[len(readers)-1].Header
	header := Header{Level: level, MachineVersion: last.MachineVersion, BackupID: last.BackupID, Start: readers[0].Header.Start}
	eachRow := func(add func(*Row) error) error { return eachMergedRow(readers, add) }
	return WriteFile(out, header, MergedPoints(readers), eachRow)
}

// MergedPoints returns the restore points of the file that MergeFiles makes.
func MergedPoints(readers []*Reader) (points []RestorePoint) {
	at := readers[0].Header.Start
	for _, r := range readers {
		invariant.Check(!at.Before(r.Header.Start), "a file that begins after %v is joined to one that ends at %v", r.Header.Start, at)
		for _, point := range r.RestorePoints {
			if at.Before(point.Position) {
				points = append(points, point)
				at = point.Position
			}
		}
	}
	return points
}
