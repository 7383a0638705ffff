package auditor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

const (
	writeInterval = 250 * time.Millisecond
	warnInterval  = time.Minute
	// maxRecordsPerPass limits how long a snapshot of the store stays open.
	maxRecordsPerPass = 20_000
)

// writer writes the audit file from the changelog: the store's record, for each log entry, of who asked for what. A
// mark is the file's last line number and hash chain, stored in the cluster so that a rewrite shows.
type writer struct {
	node     *node.Node
	log      *zap.Logger
	clock    clock.Clock
	path     string
	options  auditlog.Options
	filter   filter
	required bool
	perPass  int // maxRecordsPerPass, except in tests

	file   *auditlog.File // nil after a failure
	closed *auditlog.File // the one before that failure
	read   ident.Index    // the records up to here are in the file
	warned time.Time

	inherited *auditlog.Line // the last change of an earlier process, until it is compared with the changelog

	// These are for other goroutines.
	failure  atomic.Pointer[error]
	synced   atomic.Pointer[fileState] // never nil
	done     atomic.Uint64             // a copy of read
	unmarked atomic.Bool               // changes were written since the last mark
}

// fileState describes the audit file as it is on disk.
type fileState struct {
	firstLine, lastLine uint64         // the numbers of those of the current file
	chain               auditlog.Chain // after the last line
	prunable            ident.Index    // up to here the file needs no changelog records, even after a restart
}

func newWriter(c *Config, log *zap.Logger, clock clock.Clock) *writer {
	w := &writer{node: c.Node, log: log, clock: clock, path: c.File, options: c.Options,
		filter: filter{users: c.SkipUsers, prefixes: c.SkipPrefixes}, required: c.Required, perPass: maxRecordsPerPass}
	id := c.Node.Identity
	w.options.Data = fmt.Sprintf("%v/%v/%x", id.Cluster, id.Member, id.Incarnation)
	if mark, ok := c.Node.Replica.Machine().ChangelogReaders().Find(id.Member, command.ForAudit); ok && len(mark.Chain) == len(auditlog.Chain{}) {
		w.options.MarkLine, w.options.MarkChain = mark.Lines, auditlog.Chain(mark.Chain)
	}
	w.synced.Store(&fileState{})
	w.handleResult(w.open())
	return w
}

// run writes the new changelog records once in each writeInterval, and a last time when ctx ends.
func (w *writer) run(ctx context.Context) {
	clock.Every(ctx, w.clock, writeInterval, func() { w.handleResult(w.writePending(ctx)) })
	if w.handleResult(w.writePending(ctx)); w.file == nil && w.failure.Load() == nil {
		w.handleResult(w.writePending(ctx)) // the file was moved
	}
	if w.file != nil {
		w.handleResult(w.file.Close())
	}
}

// handleResult records the result of an operation on the audit file. After an error it closes the file for the next pass to
// reopen, because it is unknown how much is on disk. A file that was only moved, as by logrotate, does not count as a failure.
func (w *writer) handleResult(err error) {
	if err == nil {
		w.failure.Store(nil)
		return
	}
	if w.file != nil {
		_ = w.file.Close()
		w.file, w.closed = nil, w.file
	}
	if errors.Is(err, auditlog.ErrMoved) { // the next pass opens the file, so logrotate has time to create it
		w.log.Info("another program has moved or changed the audit file; starting a new file", zap.String("file", w.path))
		return
	}
	w.failure.Store(&err)
	if now := w.clock.Wall(); now.Sub(w.warned) >= warnInterval {
		w.warned = now
		consequence := "changes are kept for it, up to 1 GiB"
		if w.required {
			consequence = "this member refuses changes, as --audit-required asks"
		}
		w.log.Error("the audit file cannot be written: "+consequence, zap.String("file", w.path), zap.Error(err))
	}
}

// open opens or reopens the audit file, and continues the changelog at the entry of its last line.
func (w *writer) open() (err error) {
	// The file may be in the data directory. If that was replaced, the path leads to the audit file of another history.
	// No line is lost: the member is about to stop, and its next start writes the rest from the changelog.
	if err := directory.CheckPins(w.node.FS); err != nil {
		return err
	}
	if w.closed == nil {
		w.file, err = auditlog.Open(w.path, w.options)
	} else {
		w.file, err = w.closed.Reopen()
	}
	if err != nil {
		return err
	}
	w.publish(ident.Revision(w.file.Revision()))
	w.read = w.synced.Load().prunable // the last entry may be there in part
	return w.findInherited()
}

// publish makes the state of the file visible to other goroutines. The file is complete up to a revision. Compactions
// must keep the history after it, from which lines get their keys.
func (w *writer) publish(revision ident.Revision) {
	w.node.KeepNames(max(revision-1, 1))
	state := &fileState{firstLine: w.file.First(), prunable: ident.Index(max(w.file.Last().Index, 1) - 1)}
	state.lastLine, state.chain = w.file.State()
	w.synced.Store(state)
}

// waitCaughtUp waits briefly until the file has everything that is applied now.
func (w *writer) waitCaughtUp(ctx context.Context) {
	target := uint64(w.node.Applied().Position.Index)
	for range 40 {
		ended := !w.node.ChangelogEnabled() || w.failure.Load() != nil || w.done.Load() >= target
		if ended || clock.Sleep(ctx, w.clock, writeInterval/10) != nil {
			return
		}
	}
}

var errPassLimit = errors.New("enough records for one pass")

// writePending writes the changelog records that are new since the last call.
func (w *writer) writePending(ctx context.Context) error {
	if w.file == nil {
		if err := w.open(); err != nil {
			return err
		}
	}
	if err := w.file.Check(); err != nil {
		return err
	}
	if !w.node.ChangelogEnabled() {
		w.node.KeepNames(0) // there may be no changelog for a long time
		return nil
	}
	if w.inherited == nil && w.node.Applied().Position.Index <= w.read {
		return nil
	}
	if w.inherited != nil && !w.canCompareInherited(ctx) {
		return nil // the changelog keeps the records meanwhile
	}
	h, err := w.node.Hold()
	if err != nil {
		return err
	}
	defer h.Release()
	snapshot := h.DB.Snapshot()
	defer snapshot.Close()
	if w.inherited != nil {
		if err := w.continueInherited(snapshot.Snapshot); err != nil {
			return err
		}
	}
	return w.writeRecords(snapshot.Snapshot)
}

// writeRecords writes the audit lines for the Raft entries after w.read, from the changelog in a snapshot of the store, and syncs
// the file. It handles at most maxRecordsPerPass entries; the next call continues.
func (w *writer) writeRecords(snapshot *pebble.Snapshot) error {
	applied, err := store.ReadApplied(snapshot)
	if err != nil {
		return err
	}
	if err := w.skipGap(snapshot, applied); err != nil || applied.Position.Index <= w.read {
		return err
	}
	keys, err := mvcc.OpenChangedKeys(snapshot)
	if err != nil {
		return err
	}
	defer keys.Close()
	t := lineBuilder{filter: w.filter, keys: keys, memberName: w.memberNames()}
	read, revision, unmarked, count := w.read, applied.Revision, false, 0
	err = changelog.Read(snapshot, w.read, func(n *changelog.Record) error {
		if count++; count > w.perPass {
			return errPassLimit
		}
		read, revision = n.Position.Index, n.Revision
		unmarked = unmarked || !onlyMarks(n)
		return t.writeEntry(n, w.write)
	})
	if err == nil {
		read, revision = applied.Position.Index, applied.Revision
	} else if !errors.Is(err, errPassLimit) {
		return err
	}
	if err := w.file.Sync(); err != nil {
		return err
	}
	w.read = read
	w.done.Store(uint64(read))
	w.publish(revision)
	w.unmarked.CompareAndSwap(false, unmarked)
	return nil
}

// onlyMarks reports whether a record has nothing but marks. Such a record must not cause another mark, or the members would never
// stop.
func onlyMarks(n *changelog.Record) bool {
	return !slices.ContainsFunc(n.Commands, func(c changelog.Command) bool { return c.Kind != command.KindChangelogReader })
}

// write appends a line unless the file has it already, as it may after a crash or a reopening.
func (w *writer) write(l *auditlog.Line) error {
	if !w.file.Last().Before(l.Index, l.Part) {
		return nil
	}
	return w.file.Append(l)
}

// skipGap moves w.read past the entries whose changelog records were deleted or never made. It says so in an AuditGap line,
// unless the file is new.
func (w *writer) skipGap(snapshot store.Reader, applied store.Applied) error {
	floor, _, err := changelog.Floor(snapshot)
	if err != nil || floor <= w.read {
		return err
	}
	if last := w.file.Last(); last.Index > 0 {
		l := auditlog.Line{Time: formatTime(w.clock.Wall().UnixNano()), Index: uint64(floor), Revision: int64(applied.Revision), Via: w.memberNames()(w.node.Identity.Member), Method: auditlog.MethodGap,
			Result: fmt.Sprintf("the changes of the entries %d to %d are missing: they were not noted, or the notes were deleted before they could be written", last.Index+1, floor)}
		if err := w.write(&l); err != nil {
			return err
		}
	}
	w.read = floor
	return nil
}

// memberNames returns a function that gives a member's name, or its id if it has none.
func (w *writer) memberNames() func(ident.MemberID) string {
	names := map[ident.MemberID]string{}
	for _, m := range w.node.Replica.Machine().AllMembers() {
		names[m.ID] = m.Name
	}
	return func(id ident.MemberID) string {
		if name := names[id]; name != "" {
			return name
		}
		return id.String()
	}
}
