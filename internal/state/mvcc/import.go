package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// Importer fills a store that holds no keys yet with changes that happened elsewhere, and keeps
// their revisions. One goroutine uses it, and nothing else uses the store meanwhile.
//
// The history, a record for each change, ascends, so it goes into Pebble tables as it comes. The versions of keys come
// in any order. They are buffered in memory, and each full buffer is sorted and written to tables.
type Importer struct {
	db         *store.DB
	load       *store.Load
	tableBytes uint64
	group      []Change // changes of the current revision
	last       ident.Revision
	bumps      []revisionBump
	history    *store.TableWriter // nil if there is none
	unflushed  sorter             // versions, and their order, that are not in the store yet
	points     *pebble.Iterator   // over the versions in the store; nil until it is needed
	key        []byte
	value      []byte
}

const (
	importBytes       = 32 << 20 // size of the buffer for versions
	defaultTableBytes = 64 << 20
)

// NewImporter returns an Importer that writes to db. It ends each table at tableBytes; 0 means 64 MiB. The caller calls
// Finish at the end, and Close in any case.
func NewImporter(db *store.DB, tableBytes uint64) *Importer {
	tableBytes = cmp.Or(tableBytes, defaultTableBytes)
	return &Importer{db: db, load: db.NewLoad(), tableBytes: tableBytes, unflushed: newSorter()}
}

// Add adds the next change. Revisions must not fall, and the changes of one revision must come in order. Below the
// compacted revision some may be missing. The Importer keeps c and what it refers to until the next revision. The error
// says what is wrong with the change, or is a failure of the store.
func (i *Importer) Add(c Change) error {
	switch {
	case c.Revision < FirstRevision || c.Revision < i.last:
		return fmt.Errorf("a change at revision %d comes after revision %d", c.Revision, i.last)
	case len(c.Key) == 0:
		return fmt.Errorf("a change at revision %d has no key", c.Revision)
	case !c.Deleted && (c.Row.Create <= 0 || c.Row.Create > c.Revision || c.Row.Version <= 0):
		return fmt.Errorf("the version of %q at revision %d was created at revision %d and has number %d", c.Key, c.Revision, c.Row.Create, c.Row.Version)
	}
	if c.Revision > i.last {
		if err := i.endRevision(); err != nil {
			return err
		}
		i.last = c.Revision
	}
	i.group = append(i.group, c)
	return nil
}

// AddRevisionBump adds an empty record of etcd that raises the revision. The calls must come in revision order.
func (i *Importer) AddRevisionBump(rev ident.Revision, sub uint32) {
	i.bumps = append(i.bumps, revisionBump{rev, sub})
}

// NewRow returns the row that a put at revision mod creates.
func NewRow(key, value []byte, create, mod ident.Revision, version int64, lease ident.LeaseID) Row {
	_, row := appendRow(make([]byte, 0, rowSize(key, value)), key, value, create, mod, version, lease)
	return row
}

// endRevision writes a history record for each change of the current revision. The last change of each key also becomes
// a version: a row, with a record of its number (sub) unless that is 0, or a tombstone that holds the number. Earlier
// changes of the key are marked as superseded and keep their rows in the history.
func (i *Importer) endRevision() error {
	var last map[string]int // index of the last change of each key, if there are several changes
	if len(i.group) > 1 {
		last = make(map[string]int, len(i.group))
		for sub, c := range i.group {
			last[string(c.Key)] = sub
		}
	}
	distinctKeys := last == nil || len(last) == len(i.group)
	for sub, c := range i.group {
		h := change{deleted: c.Deleted, key: c.Key, superseded: !distinctKeys && last[string(c.Key)] != sub}
		var err error
		if h.previous, err = i.previousRevision(c, distinctKeys); err != nil {
			return err
		}
		if h.superseded && !c.Deleted {
			h.row = c.Row.Encoded
		}
		if err := i.record(appendHistoryKey(i.key[:0], c.Revision, uint32(sub)), appendChange(i.value[:0], h)); err != nil {
			return err
		}
		if h.superseded {
			continue
		}
		i.value = append(i.value[:0], c.Row.Encoded...)
		if c.Deleted {
			i.value = binary.BigEndian.AppendUint32(i.value[:0], uint32(sub))
		}
		i.key = appendVersionKey(i.key[:0], c.Key, c.Revision)
		i.unflushed.add(i.key, i.value, true)
		if !c.Deleted && c.Sub != 0 {
			i.unflushed.add(toggleOrderKey(i.key), appendSub(i.value[:0], c.Sub), false)
		}
		if len(i.unflushed.data) >= importBytes {
			if err := i.flush(); err != nil {
				return err
			}
		}
	}
	clear(i.group)
	i.group = i.group[:0]
	return nil
}

// record adds a record to the current table of the history, and begins a new table when that is full.
func (i *Importer) record(key, value []byte) (err error) {
	i.key, i.value = key, value
	if i.history != nil && i.history.Size() >= i.tableBytes {
		if err := i.endHistory(); err != nil {
			return err
		}
	}
	if i.history == nil {
		if i.history, err = i.load.Create(true); err != nil {
			return err
		}
	}
	return i.history.Add(key, value)
}

// endHistory finishes the current table of the history and hands it to the store.
func (i *Importer) endHistory() error {
	if i.history == nil {
		return nil
	}
	t := i.history
	i.history = nil
	return i.load.Add(t)
}

// previousRevision returns the mod revision of the version of c.Key that was live before the revision of c, or 0. It
// looks among the buffered versions, then in the store. distinctKeys says that no key changes twice in this revision;
// version 1 of a key then needs no search.
func (i *Importer) previousRevision(c Change, distinctKeys bool) (ident.Revision, error) {
	if distinctKeys && !c.Deleted && c.Row.Version == 1 {
		return 0, nil
	}
	i.key = appendVersionKey(i.key[:0], c.Key, c.Revision-1)
	key, value, known := i.unflushed.newest(i.key)
	if !known {
		if i.points == nil {
			var err error
			if i.points, err = openForLookups(i.db, store.FamilyVersion); err != nil {
				return 0, err
			}
		}
		if !i.points.SeekPrefixGE(i.key) {
			return 0, store.WrapRead("look a version up", i.points.Error())
		}
		var err error
		if value, err = i.points.ValueAndErr(); err != nil {
			return 0, store.WrapRead("look a version up", err)
		}
		key = i.points.Key()
	}
	_, mod, sound := splitVersionKey(key)
	if !sound || len(value) == tombstoneLen {
		return 0, nil
	}
	return mod, nil
}

// flush writes the buffered records into sorted Pebble tables and ingests them. Each kind of record (family, the first
// byte of its key) gets its own tables.
func (i *Importer) flush() error {
	if err := i.endReads(); err != nil {
		return err
	}
	var tables []*store.TableWriter
	family := byte(0)
	err := i.unflushed.sorted(func(key, value []byte) error {
		// A table must not span the records between two families.
		if key[0] != family || tables[len(tables)-1].Size() >= i.tableBytes {
			t, err := i.load.Create(false)
			if err != nil {
				return err
			}
			tables, family = append(tables, t), key[0]
		}
		return tables[len(tables)-1].Add(key, value)
	})
	if err != nil {
		for _, t := range tables {
			err = errors.Join(err, t.Close())
		}
		return err
	}
	if len(tables) == 0 {
		return nil
	}
	return i.load.Add(tables...)
}

// endReads closes the iterator of previousRevision, which would not see tables that are added later.
func (i *Importer) endReads() error {
	if i.points == nil {
		return nil
	}
	it := i.points
	i.points = nil
	return store.WrapRead("look versions up", it.Close())
}

// Close discards what was not finished.
func (i *Importer) Close() error {
	err := i.endReads()
	if i.history != nil {
		err = errors.Join(err, i.history.Close())
		i.history = nil
	}
	return err
}

// Finish writes the remaining changes, notes that all revisions have their sub revisions, and returns the counters of
// the store. It calls attached for each live key that has a lease, in key order. The row is valid until attached
// returns.
func (i *Importer) Finish(ctx context.Context, attached func(row Row) error) (Counts, error) {
	if err := i.endRevision(); err != nil {
		return Counts{}, err
	}
	if err := i.flush(); err != nil {
		return Counts{}, err
	}
	if err := i.endHistory(); err != nil {
		return Counts{}, err
	}
	err := i.db.Set(unorderedKey, unorderedRevisions{}.encode(), pebble.NoSync)
	if len(i.bumps) > 0 {
		err = errors.Join(err, i.db.Set(bumpsKey, encodeBumps(i.bumps), pebble.NoSync))
	}
	if err != nil {
		return Counts{}, store.WrapRead("write the marks of revisions", err)
	}
	return count(ctx, i.db, attached)
}

// Recount counts the versions, live keys and live bytes of a store whose keys were not written by commands. It calls
// attached for each live key with a lease. Counts.Versions includes the versions that compactions have deleted, as the
// stored counter does.
func Recount(ctx context.Context, db *store.DB, attached func(row Row) error) (Counts, error) {
	at, err := readProgress(db)
	if err != nil {
		return Counts{}, err
	}
	counts, err := count(ctx, db, attached)
	counts.Versions += at.removed
	return counts, err
}

// count reads all versions to count them, the live keys and their bytes. It calls attached for each live key
// with a lease.
func count(ctx context.Context, db *store.DB, attached func(row Row) error) (counts Counts, err error) {
	var last, buffer []byte
	err = walkVersions(ctx, db, allKeys, latest, NeverCompacted, func(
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
