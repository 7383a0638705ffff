package auditor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

const (
	writeInterval = 250 * time.Millisecond
	warnInterval  = time.Minute
	// maxRecordsPerPass limits how long a view of the store stays open.
	maxRecordsPerPass = 20_000
)

// writer writes the audit file from the changelog: the store's record, for each log entry, of who asked for what. A
// mark is the file's last line number and hash chain, stored in the cluster so that a rewrite shows.
type writer struct {
	node     *node.Node
	log      *zap.Logger
	clock    node.Clock
	path     string
	options  auditlog.Options
	filter   filter
	required bool

	file   *auditlog.File // nil after a failure
	closed *auditlog.File // the one before that failure
	read   ident.Index    // the records up to here are in the file
	warned time.Time

	failure  atomic.Pointer[error]
	prunable atomic.Uint64 // see prunableIndex
	done     atomic.Uint64 // read, for other goroutines

	mu struct {
		sync.Mutex
		lines    uint64
		first    uint64 // the number of the first line of the current file
		chain    auditlog.Chain
		unmarked bool // changes were written since the last mark
	}
}

func newWriter(c *Config, log *zap.Logger, clock node.Clock) *writer {
	w := &writer{node: c.Node, log: log, clock: clock, path: c.File, options: c.Options,
		filter: filter{users: c.SkipUsers, prefixes: c.SkipPrefixes}, required: c.Required}
	id := c.Node.Identity
	w.options.Data = fmt.Sprintf("%v/%v/%x", id.Cluster, id.Member, id.Incarnation)
	if mark, ok := c.Node.Replica.Machine().ChangelogReaders().Find(id.Member, command.ForAudit); ok && len(mark.Chain) == len(auditlog.Chain{}) {
		w.options.MarkLine, w.options.MarkChain = mark.Lines, auditlog.Chain(mark.Chain)
	}
	w.handleResult(w.open())
	return w
}

// run writes the new changelog records once in each writeInterval, and a last time when ctx ends.
func (w *writer) run(ctx context.Context) {
	ticker := w.clock.NewTicker(writeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			if w.handleResult(w.writePending()); w.file == nil && w.failure.Load() == nil {
				w.handleResult(w.writePending()) // the file was moved
			}
			if w.file != nil {
				w.handleResult(w.file.Close())
			}
			return
		case <-ticker.C():
		}
		w.handleResult(w.writePending())
	}
}

// handleResult records the result of writePending. After a failure the file is reopened, because it is unknown how much of it is on
// disk.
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
	if w.closed == nil {
		w.file, err = auditlog.Open(w.path, w.options)
	} else {
		w.file, err = w.closed.Reopen()
	}
	if err != nil {
		return err
	}
	file := w.file
	w.read = ident.Index(max(file.Last().Index, 1) - 1) // the last entry may be there in part
	w.retainHistory(ident.Revision(file.Revision()))
	w.publish(false)
	return nil
}

// retainHistory keeps compactions from deleting the history after a revision, from which lines get their keys.
func (w *writer) retainHistory(revision ident.Revision) {
	w.node.KV().Retain(mvcc.ForAudit, max(revision-1, 1))
}

// publish makes the position of the file visible to other goroutines. unmarked says that it needs a new mark.
func (w *writer) publish(unmarked bool) {
	w.prunable.Store(max(w.file.Last().Index, 1) - 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.lines, w.mu.chain = w.file.State()
	w.mu.first = w.file.First()
	w.mu.unmarked = w.mu.unmarked || unmarked
}

// waitCaughtUp waits briefly until the file has everything that is applied now.
func (w *writer) waitCaughtUp(ctx context.Context) {
	target := uint64(w.node.Applied().Position.Index)
	ticker := w.clock.NewTicker(writeInterval / 10)
	defer ticker.Stop()
	for range 40 {
		if !w.node.ChangelogEnabled() || w.failure.Load() != nil || w.done.Load() >= target {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
	}
}

// prunableIndex returns the index up to which the file needs no changelog records, even after a restart.
func (w *writer) prunableIndex() ident.Index { return ident.Index(w.prunable.Load()) }

// clearUnmarked records that a mark with the current hash chain is being proposed.
func (w *writer) clearUnmarked() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.unmarked = false
}

// state returns the number of the current file's first line, that of the last line, the hash chain after it, and whether changes were
// written since the last mark.
func (w *writer) state() (first, lines uint64, chain auditlog.Chain, unmarked bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.first, w.mu.lines, w.mu.chain, w.mu.unmarked
}

// checkWritable returns why clients' changes are refused, or nil.
func (w *writer) checkWritable() error {
	if !w.required {
		return nil
	}
	if err := w.failure.Load(); err != nil {
		return fmt.Errorf("this member refuses changes because it cannot write them to the audit log (--audit-required): %w", *err)
	}
	return nil
}

var errPassLimit = errors.New("enough records for one pass")

// writePending writes the changelog records that are new since the last call.
func (w *writer) writePending() error {
	if w.file == nil {
		if err := w.open(); err != nil {
			return err
		}
	}
	if err := w.file.Check(); err != nil {
		return err
	}
	if !w.node.ChangelogEnabled() {
		w.node.KV().Retain(mvcc.ForAudit, 0) // there may be no changelog for a long time
		return nil
	}
	if w.node.Applied().Position.Index <= w.read {
		return nil
	}
	h, err := w.node.Hold()
	if err != nil {
		return err
	}
	defer h.Release()
	view := h.DB.NewSnapshot()
	defer view.Close()
	applied, err := store.ReadApplied(view)
	if err != nil {
		return err
	}
	if err := w.skipGap(view, applied); err != nil {
		return err
	}
	if applied.Position.Index <= w.read {
		return nil
	}
	keys, err := mvcc.OpenChangedKeys(view)
	if err != nil {
		return err
	}
	defer keys.Close()
	t := lineBuilder{filter: w.filter, keys: keys, memberName: w.memberNames()}
	read, unmarked, count := w.read, false, 0
	err = changelog.Read(view, w.read, func(n *changelog.Record) error {
		if count++; count > maxRecordsPerPass {
			return errPassLimit
		}
		read = n.Position.Index
		unmarked = unmarked || !onlyMarks(n)
		return t.writeEntry(n, w.write)
	})
	if err == nil {
		read = applied.Position.Index
	} else if !errors.Is(err, errPassLimit) {
		return err
	}
	if err := w.file.Sync(); err != nil {
		return err
	}
	w.read = read
	w.done.Store(uint64(read))
	w.retainHistory(applied.Revision)
	w.publish(unmarked)
	return nil
}

// onlyMarks reports whether a record has nothing but marks. Such a record must not cause another mark, or the members would never
// stop.
func onlyMarks(n *changelog.Record) bool {
	for i := range n.Commands {
		if n.Commands[i].Kind != command.KindChangelogReader {
			return false
		}
	}
	return true
}

// write appends a line unless the file has it already, as it may after a crash or a reopening.
func (w *writer) write(l *auditlog.Line) error {
	if !w.file.Last().Before(l.Index, l.Part) {
		return nil
	}
	return w.file.Append(l)
}

// skipGap skips records that the changelog no longer has. It writes an AuditGap line, unless the file is new.
func (w *writer) skipGap(view pebble.Reader, applied store.Applied) error {
	floor, _, err := changelog.Floor(view)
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
