package maintenance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// A purge erases compacted values from the disk. A compaction alone leaves them in old files of the store and the log.

// Purged is the result of a purge.
type Purged struct {
	Compacted     ident.Revision // the files have no value that this compaction has removed
	Before, After int64          // bytes of the store's files
	OldVersions   int64          // replaced versions and deletions that were not compacted
	Superseded    bool           // without those: the remaining history has values that a transaction replaced itself
	BackedUp      bool           // backups were made of this cluster
}

// errPurgeRefused means that the member's store is wrong or damaged, or was replaced during a purge.
var errPurgeRefused = errors.New("the store of this member is being replaced; purge again when the member is healthy")

// purge is one call of Purge.
type purge struct {
	*Jobs
	o      PurgeOptions
	ctx    context.Context // ends with that of the caller, and with that of the store
	doing  string          // the current step, for errors
	result Purged
}

const (
	// purgePause is how long a purge waits before it checks a condition again.
	purgePause = 50 * time.Millisecond
	// purgeFollowerTimeout is how long a leader keeps the log for followers that lack it. After that they
	// get a snapshot.
	purgeFollowerTimeout = 10 * time.Second
)

// PurgeOptions is what a purge needs besides the store.
type PurgeOptions struct {
	Reserve uint64      // --min-free-bytes
	Corrupt func() bool // the member's state is not trusted

	// BeginLog and ContinueLog run wal.Log.BeginPurge and ContinuePurge on the goroutine that owns the log.
	BeginLog    func() error
	ContinueLog func(through ident.Index) (done bool, err error)
	// Truncatable returns the index up to which the member no longer needs the log, if the store has flushed durable.
	Truncatable func(durable ident.Index) ident.Index
	Applied     func() store.Applied
	Followers   func() []replica.Follower

	// RemoveOtherStores has the stores of snapshots removed, and reports whether they are gone.
	RemoveOtherStores func() (done bool, err error)
}

// Purge removes the values of compacted versions from all files of this member's store and log.
// The member serves meanwhile. A purge that is interrupted loses nothing, and must be repeated. The
// caller keeps the store open, and runs one purge at a time. The errors are store.ErrNoRoom, errPurgeRefused,
// ErrStopped, that of ctx, and failures of the disk.
func (j *Jobs) Purge(ctx context.Context, o PurgeOptions) (Purged, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(j.ctx, cancel)()
	p, started := purge{Jobs: j, o: o, ctx: ctx}, j.c.Clock.Now()
	err := p.run()
	switch ended := context.Cause(j.ctx); {
	case err == nil:
		j.c.Logger.Info("purged compacted versions from the store and the log",
			zap.Int64("compact-revision", int64(p.result.Compacted)), zap.Duration("took", j.c.Clock.Now()-started))
		return p.result, nil
	case errors.Is(ended, nodeerror.ErrStopped) || errors.Is(err, nodeerror.ErrStopping):
		err = nodeerror.ErrStopped
	case ended != nil || errors.Is(err, errPurgeRefused):
		err = errPurgeRefused
	default:
		err = fmt.Errorf("%s: %w", p.doing, err)
	}
	j.c.Logger.Warn("a purge was not finished", zap.Error(err))
	return p.result, err
}

// run removes compacted values from all files of the member, step by step. p.doing names the step for errors.
func (p *purge) run() error {
	db, kv := p.db, p.kv
	p.result.Before, p.result.Compacted = int64(db.Usage()), kv.Compacted()
	for _, step := range []struct {
		doing string
		do    func() error
	}{
		{"check the member", p.wait},
		{"wait for the compaction, which waits for the archive if there is one", func() error {
			return p.AwaitSwept(p.ctx, p.result.Compacted)
		}},
		{"check the disk space", p.checkSpace},
		{"replace the dictionaries", func() error { return p.inTurn(p.ctx, p.purgeRecords) }},
		{"rewrite the store, after the backups, snapshots and reads that began earlier", func() error { return db.Purge(p.ctx, p.wait) }},
		{"replace the log", p.purgeLog},
		{"remove the stores of earlier snapshots", p.purgeOtherStores},
	} {
		p.doing = step.doing
		if err := step.do(); err != nil {
			return err
		}
	}
	if errors.Is(context.Cause(p.Jobs.ctx), store.ErrReplaced) {
		return errPurgeRefused
	}
	p.doing = "record the purge"
	backedUp, err := RecordPurge(db)
	counts := kv.Counts()
	p.result.After, p.result.OldVersions, p.result.BackedUp = int64(db.Usage()), counts.Versions-counts.LiveKeys, backedUp
	if err == nil && p.result.OldVersions == 0 {
		p.result.Superseded, err = kv.HasSuperseded()
	}
	return err
}

// RecordPurge makes the next backup of a store a full one, because the earlier backups may have values that the store
// lacks. It reports whether there are any. The errors are failures of the store.
func RecordPurge(db *store.DB) (backedUp bool, err error) {
	marks, err := machine.ReadBackups(db)
	if err != nil || len(marks) == 0 {
		return false, err
	}
	return true, db.SetPurgedAfter(marks[len(marks)-1].ID)
}

// checkSpace returns store.ErrNoRoom unless the disk has room for the rewritten files above --min-free-bytes.
func (p *purge) checkSpace() error {
	need, err := p.kv.PurgeRoom()
	if free, keep := p.db.Free(), p.keepFree(); err == nil && free < need+keep {
		return fmt.Errorf("%w: a purge may take %d bytes, --min-free-bytes keeps %d free with the room for deletions "+
			"and merges, and %d are free", store.ErrNoRoom, need, keep, free)
	}
	return err
}

// keepFree returns the disk space that a purge must leave.
func (p *purge) keepFree() uint64 {
	v := p.c.Space()
	return p.o.Reserve + uint64(v.SetAside+v.MergeRoom)
}

// purgeRecords deletes the records that have text of compacted versions, such as compression dictionaries.
func (p *purge) purgeRecords() error {
	work := p.c.Writers.Work(throttle.Maintenance)
	return p.kv.Purge(p.ctx, mvcc.PurgeOptions{
		PauseApplier: p.c.PauseApplier, Rest: func() { work.Pause(p.ctx) }, KeepFree: p.keepFree(),
	})
}

// wait pauses before a condition is checked again. It fails if the purge must end.
func (p *purge) wait() error {
	if p.c.Damaged() || p.o.Corrupt() {
		return errPurgeRefused
	}
	return clock.Sleep(p.ctx, p.c.Clock, purgePause)
}

// purgeLog replaces all files of the log, because old entries hold the purged values. An entry can go only when the
// store has flushed it and, for up to purgeFollowerTimeout, active followers have it.
func (p *purge) purgeLog() error {
	if err := p.o.BeginLog(); err != nil {
		return err
	}
	for began := p.c.Clock.Now(); ; {
		durable, err := p.db.Durable()
		if err != nil {
			return err
		}
		through := p.o.Truncatable(durable.Index) // only entries that the store has flushed (node.N3)
		for _, f := range p.o.Followers() {
			if f.Active && p.c.Clock.Now()-began < purgeFollowerTimeout {
				through = min(through, f.Match)
			}
		}
		done, err := p.o.ContinueLog(through)
		if done || err != nil {
			return err
		}
		if p.c.Space().DiskFull {
			return fmt.Errorf("%w for a new segment", store.ErrNoRoom)
		}
		if through == durable.Index && p.o.Applied().Position.Index > durable.Index {
			_, err = p.db.FlushSeqNum()
		}
		if err := errors.Join(err, p.wait()); err != nil {
			return err
		}
	}
}

// purgeOtherStores removes what an interrupted snapshot has left, and waits until replaced stores are removed.
func (p *purge) purgeOtherStores() error {
	for {
		if done, err := p.o.RemoveOtherStores(); done || err != nil {
			return err
		}
		if err := p.wait(); err != nil {
			return err
		}
	}
}
