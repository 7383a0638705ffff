package auditor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/leadertask"
	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/store"
)

// The changelog is the store's record of who asked for each change. It is kept while a member is registered as a
// reader. A mark is the last line number and hash chain of an audit file, stored in the cluster so that a rewrite
// shows. A notice is a refused request or a login. The machine version is the feature level that the cluster has
// enabled.

// Config is what New needs.
type Config struct {
	Node     *node.Node
	Versions *leadertask.Versions
	Logger   *zap.Logger
	Clock    clock.Clock // nil means the system's clock

	File         string // the audit file; "" for none
	Options      auditlog.Options
	SkipUsers    []string // changes by these users are left out of the file
	SkipPrefixes []string // so are changes of nothing but keys with one of these prefixes
	Required     bool     // clients' changes are refused while the file cannot be written

	MaxChangelogBytes uint64 // limits the changelog that waits for the file; 0 means defaultChangelogBytes
}

// Auditor runs the audit of one member. Any goroutine may call its methods, except Run.
type Auditor struct {
	node       *node.Node
	versions   *leadertask.Versions
	log        *zap.Logger
	clock      clock.Clock
	notices    noticeQueue
	operations noticeQueue // a queue of their own, so that a flood of refusals cannot hide one
	writer     *writer     // nil without a file

	maxChangelogBytes uint64       // see Config
	checkpoints       []checkpoint // oldest first
	mayHaveRecords    bool         // the changelog may not be empty
	lastMarkTime      time.Time    // when a mark was last proposed
	versionWarned     bool         // it was logged that not every member supports the changelog
}

// checkpoint is the applied index at a time. It finds changelog records by their age.
type checkpoint struct {
	at    time.Time
	index ident.Index
}

const (
	tickInterval       = time.Second
	checkpointInterval = 10 * time.Second
	// changelogRetention is how long records stay although this member does not need them: a snapshot carries
	// them to members that were away.
	changelogRetention    = 10 * time.Minute
	defaultChangelogBytes = 1 << 30
	markInterval          = time.Minute
)

// New returns an Auditor. It opens the audit file if there is one.
func New(c Config) *Auditor {
	a := &Auditor{node: c.Node, versions: c.Versions, mayHaveRecords: true, maxChangelogBytes: cmp.Or(c.MaxChangelogBytes, defaultChangelogBytes)}
	a.log, a.clock = cmp.Or(c.Logger, zap.NewNop()), cmp.Or(c.Clock, clock.System())
	if c.File != "" {
		a.writer = newWriter(&c, a.log, a.clock)
	}
	return a
}

// Register registers this member as a reader of the changelog, if that is possible at once. So the audit file of a new member misses
// no request that comes later. Call it before Run.
func (a *Auditor) Register(ctx context.Context) {
	if a.writer != nil {
		_ = a.updateReader(ctx) // Run tries again
	}
}

// Run writes the audit file, proposes notices and prunes the changelog until ctx ends.
func (a *Auditor) Run(ctx context.Context) {
	var writing sync.WaitGroup
	defer writing.Wait()
	if a.writer != nil {
		writing.Go(func() { a.writer.run(ctx) })
	}
	clock.Every(ctx, a.clock, tickInterval, func() {
		err := errors.Join(a.updateReader(ctx), a.proposeOperations(ctx), a.proposeNotices(ctx), a.pruneChangelog())
		if err != nil && ctx.Err() == nil {
			a.log.Warn("an audit task failed; will retry", zap.Error(err))
		}
	})
	a.flushOperations(context.WithoutCancel(ctx))
}

// updateReader tells the cluster, through Raft, whether this member writes an audit file; the changelog of requests is kept only
// while some member needs it. The same command records the file's last line number and hash, so that a later rewrite of the file
// shows. It is repeated for a new file, and every markInterval while lines are added.
func (a *Auditor) updateReader(ctx context.Context) error {
	id := a.node.Identity.Member
	have, known := a.node.Replica.Machine().ChangelogReaders().Find(id, command.ForAudit)
	reader := command.ChangelogReader{Member: id, Purpose: command.ForAudit}
	now := a.clock.Wall()
	switch {
	case a.writer == nil && !known:
		return nil
	case a.writer == nil:
		reader.Unregister = true
	default:
		file := a.writer.synced.Load()
		// The cluster learns of a new file at once, because the files before it may be removed.
		due := have.Lines < file.firstLine || a.writer.unmarked.Load() && now.Sub(a.lastMarkTime) >= markInterval
		if known && (!due || file.lastLine <= have.Lines) {
			return nil
		}
		if file.lastLine > 0 {
			reader.Lines, reader.Chain = file.lastLine, file.chain[:]
		}
	}
	if a.node.Applied().MachineVersion < machine.ChangelogVersion {
		a.warnOldVersion()
		return nil
	}
	if !slices.ContainsFunc(a.node.Replica.Machine().Members(), func(m member.Member) bool { return m.ID == id }) {
		return nil
	}
	a.lastMarkTime = now
	if a.writer != nil {
		a.writer.unmarked.Store(false)
	}
	return a.propose(ctx, command.KindChangelogReader, command.AppendChangelogReader(nil, &reader))
}

// warnOldVersion logs once that the audit cannot begin because the cluster has not enabled the feature level that it needs. A new
// cluster gets no warning.
func (a *Auditor) warnOldVersion() {
	err := a.versions.Lacks(machine.ChangelogVersion)
	if err == nil || a.versionWarned {
		return
	}
	if a.versionWarned = !a.versions.New(); a.versionWarned {
		a.log.Warn("--audit-log records nothing yet", zap.Error(err))
	}
}

func (a *Auditor) propose(ctx context.Context, k command.Kind, payload []byte) error {
	reply, err := a.node.Propose(ctx, command.Command{Kind: k, AuthRevision: command.ByMember, Payload: payload})
	return errors.Join(err, reply.Err)
}

// proposeNotices proposes the refused requests and logins of the last second. Without a leader they keep waiting,
// because a proposal that times out cannot be repeated.
func (a *Auditor) proposeNotices(ctx context.Context) error {
	if a.node.Status().Leader == 0 {
		return nil
	}
	list, any := a.notices.take()
	if !any || !a.ChangelogEnabled() {
		return nil
	}
	err := a.propose(ctx, command.KindNotices, changelog.AppendNotices(nil, &list))
	if errors.Is(err, node.ErrTooManyRequests) { // certainly not in the log
		a.notices.requeue(list)
	}
	return err
}

// pruneChangelog deletes the changelog records (who asked for each change) that are older than changelogRetention and already in
// the audit file. Above maxChangelogBytes it deletes the older half, written or not. If the changelog is switched off, it deletes
// all.
func (a *Auditor) pruneChangelog() error {
	enabled, now := a.ChangelogEnabled(), a.clock.Wall()
	applied := a.node.Applied().Position.Index
	if !enabled {
		if !a.mayHaveRecords {
			return nil
		}
		a.mayHaveRecords, a.checkpoints = false, nil
		return a.deleteRecords(applied)
	}
	a.mayHaveRecords = true
	if n := len(a.checkpoints); n > 0 && now.Sub(a.checkpoints[n-1].at) < checkpointInterval {
		return nil
	}
	a.checkpoints = append(a.checkpoints, checkpoint{now, applied})
	deleteUpTo := ident.Index(0)
	for len(a.checkpoints) > 0 && now.Sub(a.checkpoints[0].at) >= changelogRetention {
		deleteUpTo = a.checkpoints[0].index
		a.checkpoints = a.checkpoints[1:]
	}
	if a.writer != nil {
		deleteUpTo = min(deleteUpTo, a.writer.synced.Load().prunable)
	}
	size, floor, err := a.changelogSize()
	if err != nil {
		return err
	}
	if size > a.maxChangelogBytes {
		half := floor + (applied-floor)/2
		if half > deleteUpTo && a.writer != nil && half > a.writer.synced.Load().prunable {
			a.log.Error("the changelog records that wait for the audit file are too large; deleting the older half", zap.Uint64("bytes", size))
		}
		deleteUpTo = max(deleteUpTo, half)
	}
	if deleteUpTo <= floor {
		return nil
	}
	return a.deleteRecords(deleteUpTo)
}

func (a *Auditor) deleteRecords(upTo ident.Index) error {
	return a.node.WithStore(func(db *store.DB) error { return changelog.Delete(db, upTo) })
}

// changelogSize returns the size of the changelog on disk, and the index after which it has records.
func (a *Auditor) changelogSize() (size uint64, floor ident.Index, err error) {
	h, err := a.node.Hold()
	if err != nil {
		return 0, 0, err
	}
	defer h.Release()
	if floor, _, err = changelog.Floor(h.DB); err != nil {
		return 0, 0, err
	}
	size, err = h.DB.EstimateDiskUsage(changelog.AppendKey(nil, 0), changelog.AppendKey(nil, a.node.Applied().Position.Index))
	if err != nil {
		return 0, 0, fmt.Errorf("estimate the size of the changelog: %w", err)
	}
	return size, floor, nil
}

// ChangelogEnabled reports whether callers, refused requests and logins are recorded. It is cheap.
func (a *Auditor) ChangelogEnabled() bool { return a.node.ChangelogEnabled() }

// Notice queues a refused change or a login for the changelog. It does not block.
func (a *Auditor) Notice(n changelog.Notice) {
	if a.ChangelogEnabled() {
		n.Wall = a.clock.Wall().UnixNano()
		a.notices.add(n)
	}
}

// CheckWritable returns why this member must refuse clients' changes, or nil. With --audit-required it must while it cannot write
// the audit file, and while the cluster has not enabled auditing although all members support it.
func (a *Auditor) CheckWritable() error {
	const refusal = "this member refuses changes because it cannot write them to the audit log (--audit-required): %w"
	if a.writer == nil || !a.writer.required {
		return nil
	}
	if a.node.Applied().MachineVersion < machine.ChangelogVersion {
		// While some members run an older build, the audit cannot begin, and a rolling upgrade must go on.
		if status := a.versions.Status(); !a.versions.New() && status.Supported() >= machine.ChangelogVersion {
			return fmt.Errorf(refusal, node.NeedsVersion(machine.ChangelogVersion, status.Current))
		}
	}
	if err := a.writer.failure.Load(); err != nil {
		return fmt.Errorf(refusal, *err)
	}
	return nil
}

// Failure returns why this member cannot write its audit file. It is nil if the member can, or has no such file.
func (a *Auditor) Failure() error {
	if a.writer == nil {
		return nil
	}
	if err := a.writer.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// ErrNoFile means that this member has no audit file.
var ErrNoFile = errors.New("this member has no audit file: it runs without --audit-log")

// Lines sends the lines of a period, whole ones in each call of send, and if follow is set those
// that are added until ctx ends.
func (a *Auditor) Lines(ctx context.Context, period auditlog.Period, follow bool, send func(text []byte) error) error {
	if a.writer == nil {
		return ErrNoFile
	}
	if current := a.node.Applied().MachineVersion; current < machine.ChangelogVersion && !a.versions.New() {
		// An empty answer would say that nobody has changed anything.
		return fmt.Errorf("the audit records nothing yet: %w", node.NeedsVersion(machine.ChangelogVersion, current))
	}
	a.writer.waitCaughtUp(ctx)
	var chunk []byte
	flush := func() error {
		if len(chunk) == 0 {
			return nil
		}
		err := send(chunk)
		chunk = nil
		return err
	}
	errEnd := errors.New("that is all")
	err := auditlog.Follow(a.writer.path, period, func() error {
		if err := flush(); err != nil {
			return err
		}
		if !follow {
			return errEnd
		}
		return clock.Sleep(ctx, a.clock, writeInterval)
	}, func(text []byte) error {
		if !period.Includes(text) {
			return ctx.Err()
		}
		if chunk = append(chunk, text...); len(chunk) < 64<<10 {
			return nil
		}
		return errors.Join(ctx.Err(), flush())
	})
	if errors.Is(err, errEnd) {
		return nil
	}
	return err
}

// Marks returns the chains that the cluster knows of its members' audit files.
func (a *Auditor) Marks() []command.ChangelogReader {
	readers := slices.Clone(a.node.Replica.Machine().ChangelogReaders().List)
	return slices.DeleteFunc(readers, func(r command.ChangelogReader) bool {
		return r.Purpose != command.ForAudit || r.Lines == 0
	})
}
