package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Importer fills a store that holds no keys yet with changes that happened elsewhere, and keeps
// their revisions. One goroutine uses it, and nothing else uses the store meanwhile.
//
// Changes are buffered in memory. Each full buffer is sorted, and Workers write it to tables while a second one fills.
// So the memory is that of two buffers, each of which can be larger by one revision.
type Importer struct {
	db      *store.DB
	load    *store.Load
	workers Workers
	last    ident.Revision
	bumps   []revisionBump
	filling *importBuffer
	writing *importBuffer // belongs to the workers until awaitTables; nil before the first flush
	runs    []*store.Run  // which the workers write
	middles [][]byte      // the middle key of each buffer
}

// Workers runs functions, perhaps at the same time, as an errgroup.Group does.
type Workers interface {
	Go(work func() error)
	// Wait waits for all functions so far, and returns the first error.
	Wait() error
}

// ErrImpossibleChange is part of the error for a change that no store can have made.
var ErrImpossibleChange = errors.New("its history is impossible")

const defaultTableBytes = 64 << 20

// NewImporter returns an Importer that writes to db. It ends each table at tableBytes; 0 means 64 MiB. The caller calls
// Finish at the end, and Close in any case.
func NewImporter(db *store.DB, tableBytes uint64, workers Workers) *Importer {
	load := db.NewLoad(cmp.Or(tableBytes, defaultTableBytes))
	return &Importer{db: db, load: load, workers: workers, filling: newImportBuffer()}
}

// Add adds a copy of the next change. Revisions must not fall, and the changes of one revision must come in order. Below
// the compacted revision some may be missing. The error is ErrImpossibleChange, or a failure of the store.
func (i *Importer) Add(c Change) error {
	switch {
	case c.Revision < FirstRevision || c.Revision < i.last:
		return fmt.Errorf("%w: a change at revision %d comes after revision %d", ErrImpossibleChange, c.Revision, i.last)
	case len(c.Key) == 0:
		return fmt.Errorf("%w: a change at revision %d has no key", ErrImpossibleChange, c.Revision)
	case !c.Deleted && (c.Row.Create <= 0 || c.Row.Create > c.Revision || c.Row.Version <= 0):
		return fmt.Errorf("%w: the version of %q at revision %d was created at revision %d and has number %d",
			ErrImpossibleChange, c.Key, c.Revision, c.Row.Create, c.Row.Version)
	}
	if c.Revision > i.last && i.filling.full() {
		if err := i.flush(); err != nil {
			return err
		}
	}
	i.last = c.Revision
	i.filling.add(&c)
	return nil
}

// AddRevisionBump adds an empty record of etcd that raises the revision. The calls must come in revision order.
func (i *Importer) AddRevisionBump(rev ident.Revision, sub uint32) {
	i.bumps = append(i.bumps, revisionBump{rev, sub})
}

// NewRow returns the row that a put at revision mod creates.
func NewRow(key, value []byte, create, mod ident.Revision, version int64, lease ident.LeaseID) Row {
	return NewRowIn(new([]byte), key, value, create, mod, version, lease)
}

// NewRowIn is NewRow for a row that is valid only until the next call with the same buffer.
func NewRowIn(buffer *[]byte, key, value []byte, create, mod ident.Revision, version int64, lease ident.LeaseID) (row Row) {
	*buffer, row = appendRow(slices.Grow((*buffer)[:0], rowSize(key, value)), key, value, create, mod, version, lease)
	return row
}

// flush hands the buffered changes to the workers, and goes on with the other buffer.
func (i *Importer) flush() error {
	full := i.filling
	if len(full.changes) == 0 {
		return nil
	}
	full.sort()
	i.middles = append(i.middles, full.middleKey())
	if err := i.awaitTables(); err != nil { // link needs all earlier versions in the store
		return err
	}
	if err := i.link(full); err != nil {
		return err
	}
	// Each family gets its own tables, because a table must not span the records between two families.
	i.startRun(full.writeVersions, false)
	i.startRun(full.writeHistory, true) // the history ascends, so no later run overlaps this one
	i.startRun(full.writeOrder, false)

	if i.filling, i.writing = i.writing, full; i.filling == nil {
		i.filling = newImportBuffer()
	}
	i.filling.reset()
	return nil
}

// startRun lets a worker write a run. final is as in store.Load.NewRun.
func (i *Importer) startRun(write func(*store.Run) error, final bool) {
	run := i.load.NewRun(final)
	i.runs = append(i.runs, run)
	i.workers.Go(func() (err error) {
		defer store.Recover(&err)
		if err := write(run); err != nil {
			_ = run.Close() // its error would repeat err
			return err
		}
		return run.Close()
	})
}

// awaitTables waits for the workers, and moves their tables into the store.
func (i *Importer) awaitTables() error {
	if err := i.workers.Wait(); err != nil {
		return err
	}
	runs := i.runs
	i.runs = nil
	return i.load.Add(runs...)
}

// link calls b.link with the versions that are in the store.
func (i *Importer) link(b *importBuffer) (err error) {
	defer store.Recover(&err)
	const doing = "look a version up"
	it, err := openForLookups(i.db, store.FamilyVersion)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, store.WrapRead(doing, it.Close())) }()
	var newest []byte
	return b.link(func(key []byte) (ident.Revision, error) {
		if newest = appendVersionKey(newest[:0], key, latest); !it.SeekPrefixGE(newest) {
			return 0, store.WrapRead(doing, it.Error())
		}
		_, mod, sound := splitVersionKey(it.Key())
		if !sound || (storeCursor{it}).ValueLen() == tombstoneLen {
			return 0, nil
		}
		return mod, nil
	})
}

// Close waits until nothing is written any more. What was not finished is discarded.
func (i *Importer) Close() error { return i.workers.Wait() }

// Finish writes the remaining changes, notes that all revisions have their sub revisions, and returns the counters of
// the store. It calls attached for each live key that has a lease, one call at a time, but on a worker. The row is
// valid until attached returns.
func (i *Importer) Finish(ctx context.Context, attached func(row Row) error) (Counts, error) {
	if err := i.flush(); err != nil {
		return Counts{}, err
	}
	if err := i.awaitTables(); err != nil {
		return Counts{}, err
	}
	err := i.db.Set(unorderedKey, unorderedRevisions{}.encode(), pebble.NoSync)
	if len(i.bumps) > 0 {
		err = errors.Join(err, i.db.Set(bumpsKey, encodeBumps(i.bumps), pebble.NoSync))
	}
	if err != nil {
		return Counts{}, store.WrapRead("write the marks of revisions", err)
	}
	return i.countInHalves(ctx, attached)
}

// countInHalves is count for all keys, with one worker for about each half of them.
func (i *Importer) countInHalves(ctx context.Context, attached func(row Row) error) (Counts, error) {
	if len(i.middles) == 0 {
		return Counts{}, nil
	}
	slices.SortFunc(i.middles, bytes.Compare)
	middle := i.middles[len(i.middles)/2]
	var attaching sync.Mutex
	var halves [2]Counts
	for n, keys := range []command.Interval{{Shape: command.Span, End: middle}, {Shape: command.From, Start: middle}} {
		i.workers.Go(func() (err error) {
			defer store.Recover(&err)
			halves[n], err = count(ctx, i.db, keys, func(row Row) error {
				attaching.Lock()
				defer attaching.Unlock()
				return attached(row)
			})
			return err
		})
	}
	err := i.workers.Wait()
	return Counts{
		LiveKeys:  halves[0].LiveKeys + halves[1].LiveKeys,
		LiveBytes: halves[0].LiveBytes + halves[1].LiveBytes,
		Versions:  halves[0].Versions + halves[1].Versions,
	}, err
}

// Recount counts the versions, live keys and live bytes of a store whose keys were not written by commands. It calls
// attached for each live key with a lease. Counts.Versions includes the versions that compactions have deleted, as the
// stored counter does.
func Recount(ctx context.Context, db *store.DB, attached func(row Row) error) (Counts, error) {
	at, err := readProgress(db)
	if err != nil {
		return Counts{}, err
	}
	counts, err := count(ctx, db, allKeys, attached)
	counts.Versions += at.removed
	return counts, err
}

// count reads the versions of some keys to count them, the live keys and their bytes. It calls attached for each live key
// with a lease.
func count(ctx context.Context, db *store.DB, keys command.Interval, attached func(row Row) error) (counts Counts, err error) {
	var last, buffer []byte
	err = walkVersions(ctx, db, keys, latest, NeverCompacted, func(
		prefix []byte, mod ident.Revision, at storeCursor,
	) error {
		counts.Versions++
		older := bytes.Equal(last, prefix)
		if last = append(last[:0], prefix...); older || at.ValueLen() == tombstoneLen {
			return nil
		}
		value, err := plainValue(at, &buffer)
		if err != nil {
			return err
		}
		row, err := decodeVersion(value, UserKey(prefix), mod)
		counts.LiveKeys++
		counts.LiveBytes += row.size()
		if row.Lease != 0 {
			return attached(row)
		}
		return err
	})
	return counts, err
}
