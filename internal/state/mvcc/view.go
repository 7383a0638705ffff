package mvcc

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Reader is the source that a transaction reads from: the Writer of its batch, or a View if the
// transaction only reads. Get, Each and EachHead panic with a store.Failure if the store fails.
type Reader interface {
	Revision() ident.Revision
	Compacted() ident.Revision
	Get(key []byte) (Row, bool)
	Each(iv command.Interval, visit func(Row) bool)
	// EachHead is a cheaper Each. A row may lack its value, and is valid only until visit returns.
	EachHead(iv command.Interval, visit func(Row) bool)
	Range(r command.Range) (Answer, error)
	// Fits returns ErrAnswerTooLarge if an answer of n bytes exceeds the budget for all answers together.
	Fits(n int) error
}

var (
	_ Reader = (*Writer)(nil)
	_ Reader = viewReader{}
)

// View is a snapshot of the store at one published revision: one that is committed and released to readers. It keeps
// old versions on disk, so its owner closes it soon. An owner that holds a View for as long as a client likes must set
// a time limit itself, because this package reads no clock. Any number of goroutines may read from a View. Close must
// come after all of them.
type View struct {
	store     *Store
	snapshot  *store.Snapshot
	revision  ident.Revision
	compacted ident.Revision
	closed    atomic.Bool
}

// View returns a snapshot of the store at its current revision. If a compaction passes that revision meanwhile, it
// tries again. The caller closes the view. The error is a failure of the store.
func (s *Store) View() (*View, error) {
	if err := s.db.EnterForKeys(); err != nil {
		return nil, err
	}
	for {
		v := &View{store: s, revision: s.Revision()}
		if s.hooks.revisionChosen != nil {
			s.hooks.revisionChosen()
		}
		v.snapshot = &store.Snapshot{Snapshot: s.db.NewSnapshot()}
		// The compacted revision must be loaded after the snapshot was taken. Then every deletion
		// in the snapshot belongs to a compaction that is seen here (mvcc.V4).
		if v.compacted = s.Compacted(); v.compacted <= v.revision {
			return v, nil
		}
		if err := v.snapshot.Close(); err != nil {
			s.db.Leave()
			return nil, store.WrapRead("close a view of the store", err)
		}
	}
}

// WholeView is View for a caller that also reads other records than keys, such as leases and users. All records of its
// snapshot are of the same moment as the keys. It costs one more read than View.
func (s *Store) WholeView() (*View, error) {
	if err := s.db.EnterForKeys(); err != nil {
		return nil, err
	}
	v := &View{store: s, snapshot: s.db.Snapshot()}
	applied, err := v.Applied()
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	v.revision, v.compacted = applied.Revision, applied.Compacted
	// The last batch may be committed and not yet published. No disk is waited for between the two.
	s.published.L.Lock()
	defer s.published.L.Unlock()
	for s.Revision() < v.revision {
		s.published.Wait()
	}
	return v, nil
}

// Close releases the snapshot. Calls after the first do nothing.
func (v *View) Close() error {
	if v.closed.Swap(true) {
		return nil
	}
	defer v.store.db.Leave()
	return store.WrapRead("close a view of the store", v.snapshot.Close())
}

// Store returns the store that v is a view of.
func (v *View) Store() *Store { return v.store }

// DB returns the database that v is a view of.
func (v *View) DB() *store.DB { return v.store.db }

// Revision returns the revision of v.
func (v *View) Revision() ident.Revision { return v.revision }

// Compacted returns the revision below which v refuses to read.
func (v *View) Compacted() ident.Revision { return v.compacted }

// Applied returns the applied record in the snapshot. Unless v is from WholeView, it may be ahead of the revision of v.
func (v *View) Applied() (store.Applied, error) {
	if v.closed.Load() {
		return store.Applied{}, ErrClosed
	}
	return store.ReadApplied(v.snapshot)
}

// Snapshot returns the Pebble snapshot of v, for reading other families; see WholeView. It is valid until v is closed.
func (v *View) Snapshot() *pebble.Snapshot { return v.snapshot.Snapshot }

// Range reads from v. The errors are those of Store.Range, and ErrClosed.
func (v *View) Range(ctx context.Context, r command.Range) (Answer, error) {
	v.store.totals.Ranges.Add(1)
	return v.answer(ctx, r, v.store.budget.waiting())
}

// answer serves r from the cache of latest rows or from the snapshot. how says how the answer gets its memory.
func (v *View) answer(ctx context.Context, r command.Range, how readOptions) (Answer, error) {
	if v.closed.Load() {
		return Answer{}, ErrClosed
	}
	rev, err := resolveRevision(r.Revision, v.revision, v.compacted)
	if err != nil {
		return Answer{}, err
	}
	s := v.store
	// The revision of v is published, so the cache may be used (mvcc.V3).
	if how.pointRead(&r) {
		if a, ok := s.cachedAnswer(&r, rev, v.revision); ok {
			return a, nil
		}
		if how.lookups != nil {
			if a, large, err := how.lookups.readPoint(v, &r, rev); !large {
				return a, err
			}
		}
	}
	it, err := v.open(r.Interval)
	if err != nil {
		return Answer{}, err
	}
	return s.read(ctx, r, it, rev, v.revision, how)
}

// get returns the latest version of key in v. It tries the row cache first, and fills it after a miss.
func (v *View) get(key []byte) (Row, bool, error) {
	if v.closed.Load() {
		return Row{}, false, ErrClosed
	}
	if b, known := v.store.cache.get(key, v.revision, unpackedCopy); known {
		if b == nil {
			return Row{}, false, nil
		}
		row, err := DecodeRow(b)
		if err != nil {
			return Row{}, false, corrupt("the cached row of %q: %w", key, err)
		}
		return row, true, nil
	}
	found, err := v.rowAt(key, v.revision)
	if err == nil {
		v.store.cache.fill(key, found.Encoded, found.Mod, v.revision)
	}
	return found, found.Exists(), err
}

// open returns an iterator over the versions of the keys in iv.
func (v *View) open(iv command.Interval) (*pebble.Iterator, error) {
	if v.closed.Load() {
		return nil, ErrClosed
	}
	return openVersions(v.snapshot, iv)
}

// rowAt returns a copy of the row that key had at rev, or the zero Row.
func (v *View) rowAt(key []byte, rev ident.Revision) (found Row, err error) {
	err = v.each(context.Background(), command.NewInterval(key, nil), rev, copyRow, func(r Row) bool {
		found = r
		return false
	})
	return found, err
}

// each calls visit for the rows that the keys of iv had at rev, until it returns false.
func (v *View) each(ctx context.Context, iv command.Interval, rev ident.Revision, read readRow,
	visit func(Row) bool) error {
	it, err := v.open(iv)
	if err != nil {
		return err
	}
	defer it.Close()
	return visitRows(ctx, v.store.newScan(it, iv, rev), read, visit)
}

// readRow returns the current row of a scan. It is copyRow or Store.head.
type readRow func(*scan) (Row, error)

// copyRow returns a whole row that stays valid when the scan moves.
func copyRow(s *scan) (Row, error) {
	row, err := s.row()
	row.Encoded = append([]byte(nil), row.Encoded...)
	return row, err
}

// visitRows calls visit with each row of a scan, until visit returns false.
func visitRows(ctx context.Context, s *scan, read readRow, visit func(Row) bool) error {
	steps := 0
	for ok := s.first(); ok; ok = s.next() {
		if steps++; steps%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		row, err := read(s)
		if err != nil {
			return err
		}
		if !visit(row) {
			return nil
		}
	}
	return s.err()
}

// Reader returns v as a Reader. When ctx ends, Range returns its error, and Get and Each panic with a store.Failure
// that wraps it. The caller that runs a transaction on it recovers with store.Recovered.
func (v *View) Reader(ctx context.Context) Reader { return viewReader{v, ctx} }

type viewReader struct {
	view *View
	ctx  context.Context
}

func (r viewReader) Revision() ident.Revision  { return r.view.revision }
func (r viewReader) Compacted() ident.Revision { return r.view.compacted }

func (r viewReader) Get(key []byte) (Row, bool) {
	row, ok, err := r.view.get(key)
	store.Must("read a key", err)
	return row, ok
}

func (r viewReader) Each(iv command.Interval, visit func(Row) bool) {
	store.Must("read an interval of keys", r.view.each(r.ctx, iv, r.view.revision, copyRow, visit))
}

func (r viewReader) EachHead(iv command.Interval, visit func(Row) bool) {
	store.Must("read an interval of keys", r.view.each(r.ctx, iv, r.view.revision, r.view.store.head, visit))
}

func (r viewReader) Range(q command.Range) (Answer, error) { return r.view.Range(r.ctx, q) }
func (r viewReader) Fits(n int) error                      { return r.view.store.budget.fits(int64(n)) }
