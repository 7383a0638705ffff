// Package store is the Pebble database of a member: the order of its keys, its settings, the
// records that name its owner and its applied position, and its failures.
//
// Invariants. I1 to I6 are in ARCHITECTURE.md.
//
//	S1  Keys are ordered by Comparer, whose name and order are frozen.
//	S2  A store for which Create has returned, or that Open opens, has an identity record and an
//	    applied record.
//	S3  Pebble runs without its own WAL. A power cut leaves what was flushed, and that is always
//	    the complete batches up to one of them, in the order of their commits (I2). Durable reads
//	    the position of that batch (I3).
//	S4  A failed write, flush or sync, and bytes that differ from what was written, are reported
//	    to Options.OnFailure. Nothing is retried (I4). This package never ends the process.
//	S5  Open refuses a store of another identity or of an unknown format, and changes nothing on
//	    disk that an older build or the right owner would need.
//	S6  With Options.Postpone, merges and removals leave disk space for flushes and the log. One
//	    that does not fit is given up with ErrNoRoom, which is no failure.
//	S7  A blob file is replaced only by a complete and durable copy.
//
// The last byte n of each key is the length of its suffix, including that byte:
//
//	m <name> 00                                  identity, applied, cursors
//	v <user key> 00 | <^revision, 8 BE> 09       a version of a key; the newest comes first
//	h <revision, 8 BE> <sub, 4 BE> 00            what changed, in order
//
// l.. a.. n.. x.. 00 leases, auth, members, alarms; family.go lists all families
//
// The identity record, all numbers big endian:
//
//	"HFST" | format u32 | cluster u64 | member u64 | incarnation u64 | crc32c u32
//
// The applied record:
//
//	01 | index u64 | term u64 | revision u64 | compacted u64 | digest u64 | elapsed u64 | machine version u32 |
//	live keys u64 | live bytes u64 | versions u64 | crc32c u32
//
// Records whose key begins with m local/ belong to one member and are not part of snapshots. One of
// them, m local/adopted, marks a store that was received as a snapshot:
//
//	01 | index u64 | term u64 | crc32c u32
//
// Use: call Create once and Open at every start. Write through package batch, read through Snapshot
// and Pebble's iterators, call Flush when the log has grown, and Close at the end. engine.go has the methods of Pebble
// that other packages may call, and internals.go what this package assumes beyond Pebble's documentation.
package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// The identity record names the cluster, member and data directory of the store. The applied record names the last Raft
// entry in it. A monitor keeps the store's first failure. A merge is a compaction of Pebble, not one of etcd.

// DB is an open store. Any number of readers may use it beside one writer.
type DB struct {
	Identity ident.Identity

	engine   *pebble.DB // other packages get only the methods in engine.go
	fs       vfs.FS
	dir      string
	monitor  *monitor
	manual   bool // tables are compacted only by calls of Compact
	readers  readers
	spilling spilling
	useBlobs sync.Once
	closed   sync.Once
	closeErr error
	scanned  atomic.Int64                    // all steps and seeks of scans
	skipped  atomic.Int64                    // wasted steps of scans; see NoteScan
	untidy   atomic.Pointer[pebble.KeyRange] // what Tidy merges next

	canShrink     bool // Pebble runs its blob file rewriter
	garbage       garbageState
	separation    separation
	waitingPurges atomic.Int32
}

// Create makes a store in dir, which must not contain one, and creates missing parent directories. The store has the
// identity record, an applied record at position zero and revision 1, and the records that genesis sets. genesis may
// replace the applied record, and may be nil. Everything is durable when Create returns. After a crash in the middle,
// Open returns ErrUnfinished or ErrAbsent, and the directory may be removed.
func Create(fs vfs.FS, dir string, id ident.Identity, genesis func(set func(key, value []byte)) error) error {
	a := newMonitor(nil)
	db, err := createPebble(fs, dir, a)
	if err != nil {
		return fmt.Errorf("create the store %s: %w", dir, err)
	}
	if err := writeGenesis(&DB{engine: db, monitor: a}, id, genesis); err != nil {
		return errors.Join(fmt.Errorf("create the store %s: %w", dir, err), a.close(db))
	}
	if err := a.close(db); err != nil {
		return fmt.Errorf("close the new store %s: %w", dir, err)
	}
	return nil
}

// writeGenesis writes the first records and flushes them. They are one batch, so that a store has all of
// them or counts as unfinished.
func writeGenesis(db *DB, id ident.Identity, genesis func(set func(key, value []byte)) error) error {
	b := db.NewBatch()
	defer b.Close()
	var failed error
	set := func(key, value []byte) { failed = errors.Join(failed, b.Set(key, value, nil)) }
	set(appliedKey, EncodeApplied(Applied{Revision: 1}))
	if genesis != nil {
		if err := genesis(set); err != nil {
			return err
		}
	}
	set(identityKey, encodeIdentity(FormatVersion, id))
	if failed != nil {
		return failed
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		return err
	}
	return db.Flush()
}

// Open opens the store in dir for reading and writing. The store must have the identity id. The errors are
// ErrAbsent, ErrUnfinished, ErrIdentity, ErrNewer and ErrLocked. Damaged bytes are reported as a *Corruption.
func Open(fs vfs.FS, dir string, id ident.Identity, o Options) (*DB, error) {
	db, err := open(fs, dir, o, false)
	if err != nil {
		return nil, err
	}
	if db.Identity != id {
		found := db.Identity
		return nil, errors.Join(fmt.Errorf("%w: %s is the store of %v, but the log beside it is that of %v; put the directories back "+
			"as they were", ErrIdentity, dir, found, id), db.Close(false))
	}
	return db, nil
}

// OpenReadOnly opens the store in dir, whatever its identity is, and does not change a byte of it. Writes to it fail.
func OpenReadOnly(fs vfs.FS, dir string, o Options) (*DB, error) { return open(fs, dir, o, true) }

// open opens a store and checks that it is finished. It also loads the compression dictionaries, which reads need.
func open(fs vfs.FS, dir string, o Options, readOnly bool) (*DB, error) {
	db, err := openUnverified(fs, dir, o, readOnly)
	if err != nil {
		return nil, err
	}
	err = db.verify()
	if err == nil {
		_, err = Dictionaries(db)
	}
	if err != nil {
		db.Close(false) // its error would repeat err
		return nil, fmt.Errorf("open the store %s: %w", dir, err)
	}
	return db, nil
}

// openUnverified opens the database without checking for the records that every finished store has.
func openUnverified(fs vfs.FS, dir string, o Options, readOnly bool) (*DB, error) {
	if err := checkPresent(fs, dir); err != nil {
		return nil, err
	}
	a := newMonitor(o.OnFailure)
	names, _ := fs.List(dir)                          // Pebble reports the error
	a.blobs.Store(slices.ContainsFunc(names, isBlob)) // merges begin before the owner can call UseBlobs
	p := pebbleOptions(fs, o, a)
	p.ErrorIfNotExists = true
	p.ReadOnly = readOnly
	pdb, err := openPebble(dir, p, a)
	if err != nil {
		return nil, fmt.Errorf("open the store %s: %w", dir, err)
	}
	a.spans.db.Store(pdb)
	return &DB{
		engine: pdb, fs: fs, dir: dir, monitor: a,
		manual: o.ManualCompactions && !o.ManualReclaims, canShrink: !o.ManualCompactions,
		readers: readers{none: make(chan struct{}, 1)},
	}, nil
}

// checkPresent refuses a directory without a store, or with a damaged manifest, before Pebble opens it. Pebble creates
// directories even if told that the store must exist, and it removes tables that the manifest does not list.
func checkPresent(fs vfs.FS, dir string) error {
	desc, err := pebble.Peek(dir, fs)
	switch {
	case err != nil && pebble.IsCorruptionError(err):
		return fmt.Errorf("check the store %s: %w", dir, asCorruption(err))
	case err == nil && desc.Exists && desc.FormatMajorVersion > FormatMajorVersion,
		err != nil && isUnknownFormat(err):
		return fmt.Errorf("%w: the table format of %s is newer than this build writes; start it with that version or a later one", ErrNewer, dir)
	case err != nil && !errors.Is(err, vfs.ErrUnsupported) && !isNotExist(err):
		return fmt.Errorf("check the store %s: %w", dir, err)
	case err != nil || !desc.Exists:
		return fmt.Errorf("%w: %s", ErrAbsent, dir)
	}
	if err := checkManifest(fs, desc.ManifestFilename); err != nil {
		return fmt.Errorf("check the store %s: %w", dir, err)
	}
	return nil
}

// verify checks that the store was completely created: it must have an identity record, which is loaded into
// db.Identity, an applied record, this build's table format, and all its blob files.
func (db *DB) verify() error {
	value, found, err := Get(db, identityKey, "read the identity record")
	if !found {
		return cmp.Or(err, ErrUnfinished)
	}
	if db.Identity, err = decodeIdentity(value); err != nil {
		return err
	}
	if _, err := db.Applied(); err != nil {
		return err
	}
	if v := db.engine.FormatMajorVersion(); v != FormatMajorVersion {
		return fmt.Errorf("%w: its table format is %d, this build writes %d", ErrNewer, v, FormatMajorVersion)
	}
	return errors.Join(db.verifyBlobs(), db.noteBlobNumbers())
}

// Flush writes everything committed so far into tables and returns when they are durable.
func (db *DB) Flush() error {
	done, err := db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-db.monitor.failedCh:
		return db.monitor.err()
	}
}

// AsyncFlush starts a flush of everything committed so far. The channel is closed when the flush is
// durable. If the flush fails, the error goes to Options.OnFailure and the channel stays open.
func (db *DB) AsyncFlush() (<-chan struct{}, error) {
	if err := db.monitor.err(); err != nil {
		return nil, err
	}
	done, err := db.engine.AsyncFlush()
	return done, WrapRead("start a flush of the store", err)
}

// Flushes returns the number of flushes that have ended.
func (db *DB) Flushes() uint64 { return db.monitor.flushes.Load() }

// Debt is Pebble's backlog of flushes, compactions and file removals.
type Debt struct {
	Memtables    int64  // how many of full size their memory equals; the first ones after a start are small
	Sublevels    int32  // of level 0; a read looks into each of them
	Obsolete     uint64 // bytes of tables that are no longer needed
	LowDiskSpace bool   // merges may need the disk space of those tables

	// The owner of the store adds the fractions of their pauses that merges and removals skip because of garbage.
	MergeUrgency, RemovalUrgency float64
}

// Debt returns Pebble's backlog. Before the first flush Pebble does not know the number of sublevels in level 0, so
// Debt assumes the worst: one for each table, up to the number at which writes wait.
func (db *DB) Debt() Debt {
	m := db.Metrics()
	d := Debt{
		Memtables:    int64(m.MemTable.Size / db.monitor.memTableBytes),
		Sublevels:    m.Levels[0].Sublevels,
		Obsolete:     m.Table.ObsoleteSize + m.BlobFiles.ObsoleteSize,
		LowDiskSpace: db.monitor.disk.scarce(),
	}
	if db.Flushes() == 0 {
		d.Sublevels = int32(min(m.Levels[0].TablesCount, l0StopWrites))
	}
	return d
}

// manyMemtables is two less than the number at which writes wait.
const manyMemtables = 4

// NearStall reports whether Pebble may soon stall writes. That is so if two full memtables wait behind the one being
// flushed, or if level 0 has more than half of the sublevels at which writes stop.
func (d Debt) NearStall() bool { return d.Memtables >= manyMemtables || d.Sublevels > l0Urgent }

// Usage returns the size of the store on disk in bytes, including obsolete files that are not removed yet.
func (db *DB) Usage() uint64 { return db.usage(db.Metrics()) }

// Measure is Usage for the owner, who should call it after flushes. It also adapts merges to the size of the blob files.
func (db *DB) Measure() uint64 {
	m := db.Metrics()
	db.monitor.blobBytes.Store(usedBlobBytes(m))
	return db.usage(m)
}

// usage corrects Pebble's sum, which lacks the blob files that the store was opened with, and those that iterators
// keep.
func (db *DB) usage(m *pebble.Metrics) uint64 {
	bytes := m.DiskSpaceUsage() - m.BlobFiles.Local.LiveSize + m.BlobFiles.LiveSize
	if db.mayHoldBlobs(m) {
		bytes += db.garbage.heldBlobs.Load()
	}
	return bytes
}

// Changed gets a value when Garbage, NeedsTidy or NeedsSeparating may have a new result. Readers that release pinned
// space do not cause one. Only the owner receives from it.
func (db *DB) Changed() <-chan struct{} { return db.monitor.changed }

// LevelBytes returns Options.LevelBytes, to which the sizes of tables and merges are proportional.
func (db *DB) LevelBytes() uint64 { return db.monitor.disk.levelBytes }

// DefaultReserve returns the reserve that fits LevelBytes.
func (db *DB) DefaultReserve() uint64 { return reserveLevels * db.LevelBytes() }

// Close closes the store. If flush is true, it flushes first; otherwise the next Open finds the store at its last
// durable position. All snapshots and iterators must have been closed; see AwaitReaders. If a failure has ended one of
// Pebble's goroutines, Close leaves the files open until the process ends, because Pebble would wait for it forever.
// A second Close returns the result of the first.
func (db *DB) Close(flush bool) error {
	db.closed.Do(func() {
		db.RejectReaders()
		if flush {
			db.closeErr = db.Flush()
		}
		db.closeErr = errors.Join(db.closeErr, db.monitor.close(db.engine))
	})
	return db.closeErr
}
