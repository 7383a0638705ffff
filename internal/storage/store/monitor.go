package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/wakeup"
)

// monitor has the state that Pebble's callbacks share with a store: its first failure, which it reports to the
// owner, and what limits compactions.
type monitor struct {
	onFailure   func(error)
	failedCh    chan struct{} // closed at the first failure
	closing     chan struct{} // closed when closing starts, or opening is given up
	changed     chan struct{} // see DB.Changed
	closeOnce   sync.Once
	flushes     atomic.Uint64 // number of flushes that have ended, successfully or not
	stalled     atomic.Bool   // writes wait for flushes or compactions
	stallWrites atomic.Uint64 // writes to tables while stalled was set
	disk        diskSpace
	deletions   deletionCount
	spans       spans
	shrinker    shrinker
	rewriting   atomic.Pointer[rewriting] // nil unless a rewrite is under way

	manifest atomic.Pointer[string] // the path of the current one

	memTableBytes uint64 // Options.MemTableBytes

	blobs        atomic.Bool   // large values go into blob files
	blobBytes    atomic.Uint64 // in use in all blob files, at the last call of DB.Measure
	maxBlobDepth int           // with up to this depth, the files of a scan stay open
	nextDepth    atomic.Int32  // for the merge that has begun last; see depthFor

	flushBlobErr, mergeBlobErr atomic.Pointer[error] // see output

	// cannotClose means that a failure has left work of Pebble unfinished. Its Close would wait for ever, or panic.
	cannotClose atomic.Bool
	first       atomic.Pointer[error] // the first failure
}

func newMonitor(onFailure func(error)) *monitor {
	return &monitor{
		onFailure: onFailure,
		failedCh:  make(chan struct{}),
		closing:   make(chan struct{}),
		changed:   make(chan struct{}, 1),
		spans:     spans{turn: make(chan struct{}, 1)},
		shrinker:  shrinker{progress: make(chan struct{}, 1)},
	}
}

// fail stores the first failure and reports it to the owner.
func (a *monitor) fail(err error) {
	if !a.first.CompareAndSwap(nil, &err) {
		return
	}
	close(a.failedCh)
	if a.onFailure != nil {
		a.onFailure(err)
	}
}

// err returns the first failure, or nil.
func (a *monitor) err() error {
	if err := a.first.Load(); err != nil {
		return *err
	}
	return nil
}

// signalClosing releases the goroutines that wait for the store to close; see guardedFS.Create. It must not be called
// for a database that stays open, because Pebble would retry their failed work in a busy loop until the process ends.
func (a *monitor) signalClosing() { a.closeOnce.Do(func() { close(a.closing) }) }

// close closes db, unless that would never return, and returns the first failure of the store.
func (a *monitor) close(db *pebble.DB) error {
	if a.cannotClose.Load() {
		return a.err()
	}
	a.signalClosing()
	return errors.Join(WrapRead("close the store", db.Close()), a.err())
}

// listener returns the handlers for the events of Pebble that matter here.
func (a *monitor) listener() *pebble.EventListener {
	return &pebble.EventListener{
		CompactionBegin: func(info pebble.CompactionInfo) {
			a.nextDepth.Store(int32(a.depthFor(info)))
			a.disk.mergeBegins(info)
		},
		CompactionEnd: func(info pebble.CompactionInfo) {
			a.disk.mergeEnds(info)
			wakeup.Signal(a.shrinker.progress)
			wakeup.Signal(a.changed)
		},
		BlobFileRewriteBegin: a.shrinker.begin,
		BlobFileRewriteEnd:   a.shrinkEnds,
		BackgroundError: func(err error) {
			if errors.Is(err, ErrNoRoom) {
				return // Pebble has discarded the merge, and tries again
			}
			a.fail(fmt.Errorf("the store failed in the background: %w", asCorruption(err)))
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			failedReads.Add(1)
			a.fail(&Corruption{File: info.Path, Offset: blockOffset(info.Details), Err: info.Details})
		},
		ManifestCreated: func(info pebble.ManifestCreateInfo) {
			a.manifest.Store(&info.Path)
		},
		FlushEnd: func(info pebble.FlushInfo) {
			a.deletions.flushed(len(info.Output))
			a.flushes.Add(1)
			wakeup.Signal(a.changed)
		},
		TableStatsLoaded: func(pebble.TableStatsInfo) { wakeup.Signal(a.changed) },
		WriteStallBegin:  func(pebble.WriteStallBeginInfo) { a.stalled.Store(true) },
		WriteStallEnd:    func() { a.stalled.Store(false) },
	}
}

// StallProgress returns a number that grows while writes wait for flushes or merges, as long as these write their tables.
// So it tells a store that is busy from one whose disk has stopped. It never waits.
func (db *DB) StallProgress() uint64 { return db.monitor.stallWrites.Load() }

// logger receives Pebble's messages. Pebble expects Fatalf to end the process; here it ends only
// the calling goroutine (see fatal).
type logger struct {
	monitor *monitor
	logf    func(format string, args ...any)
}

// Infof implements pebble.Logger. Routine messages are dropped.
func (l *logger) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (l *logger) Errorf(format string, args ...any) {
	if l.logf != nil {
		l.logf(format, args...)
	}
}

// Fatalf implements pebble.Logger.
func (l *logger) Fatalf(format string, args ...any) {
	l.monitor.fatal(fmt.Errorf("the store cannot continue: %w", fatalError(format, args)))
}

// Eventf implements pebble.LoggerAndTracer.
func (l *logger) Eventf(context.Context, string, ...any) {}

// IsTracingEnabled implements pebble.LoggerAndTracer.
func (l *logger) IsTracingEnabled(context.Context) bool { return false }

// fatalError wraps the error among the arguments of Fatalf, so that errors.Is recognizes a full disk or a corruption.
func fatalError(format string, args []any) error {
	for _, a := range args {
		if err, ok := a.(error); ok {
			return fmt.Errorf("%s: %w", strings.TrimSuffix(strings.TrimSpace(fmt.Sprintf(format, args...)), err.Error()), asCorruption(err))
		}
	}
	return fmt.Errorf(format, args...)
}

// openPebble opens a database. Opening may flush, and Pebble waits for that flush even if the
// goroutine of the flush has been ended. So Pebble opens on a goroutine of its own. If the flush
// fails that way, that goroutine is abandoned.
func openPebble(dir string, p *pebble.Options, a *monitor) (*pebble.DB, error) {
	type opened struct {
		db  *pebble.DB
		err error
	}
	a.disk.dir = dir
	a.disk.free() // sets lastFree for the first merges, which Pebble picks while it opens
	done := make(chan opened, 1)
	go func() {
		db, err := openRecovering(dir, p)
		done <- opened{db, err}
	}()
	select {
	case o := <-done:
		return o.db, o.err
	case <-a.failedCh:
	}
	if a.cannotClose.Load() {
		return nil, a.err()
	}
	a.signalClosing()
	o := <-done
	return o.db, o.err
}

// openRecovering opens a database on the current goroutine. Pebble panics on some bytes that it does not
// understand. During opening those are bytes on disk, so the panic becomes a *Corruption.
func openRecovering(dir string, p *pebble.Options) (db *pebble.DB, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case Failure:
			err = r.Err
		default:
			err = corrupted("Pebble cannot read it: %v", r)
		}
	}()
	merges := newMergeScheduler()
	p.Experimental.CompactionScheduler = merges
	db, err = pebble.Open(dir, p)
	switch {
	case err == nil:
		merges.start()
		return db, nil
	case errors.Is(err, pebble.ErrDBDoesNotExist):
		return nil, ErrAbsent
	case isLocked(err):
		return nil, fmt.Errorf("%w: %w", ErrLocked, err)
	}
	if isNotExist(err) {
		err = corrupted("a file of it is missing: %w", err)
	}
	return nil, asCorruption(err)
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
