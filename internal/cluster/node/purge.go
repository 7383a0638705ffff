package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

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
	*Handle
	node   *Node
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

// Purger runs the purges of a member, one at a time.
type Purger struct {
	node    *Node
	running *semaphore.Weighted
}

// Purge removes the values of compacted versions from all files of this member's store and log.
// The member serves meanwhile. A purge that is interrupted loses nothing, and must be repeated. The
// errors are store.ErrNoRoom, errPurgeRefused, those of ReadIndex and ctx, and failures of the disk.
func (r Purger) Purge(ctx context.Context) (Purged, error) {
	n := r.node
	// A member that lags would otherwise purge before it has applied the compaction.
	if err := n.ReadIndex(ctx); err != nil {
		return Purged{}, err
	}
	if err := r.running.Acquire(ctx, 1); err != nil {
		return Purged{}, fmt.Errorf("wait for another purge: %w", err)
	}
	defer r.running.Release(1)
	h, err := n.Hold()
	if err != nil {
		return Purged{}, err
	}
	defer h.Release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	p, started := purge{Handle: h, node: n, ctx: ctx}, n.now()
	switch err = p.run(); {
	case err == nil:
		n.Logger.Info("purged compacted versions from the store and the log", zap.Int64("compact-revision", int64(p.result.Compacted)), zap.Duration("took", n.now()-started))
		return p.result, nil
	case n.life.Err() != nil || errors.Is(err, errStopping):
		err = ErrStopped
	case h.Err() != nil || errors.Is(err, errPurgeRefused):
		err = errPurgeRefused
	default:
		err = fmt.Errorf("%s: %w", p.doing, err)
	}
	n.Logger.Warn("a purge was not finished", zap.Error(err))
	return p.result, err
}

// run removes compacted values from all files of the member, step by step. p.doing names the step for errors.
func (p *purge) run() error {
	n, db, kv := p.node, p.DB, p.KV
	p.result.Before, p.result.Compacted = int64(db.Usage()), kv.Compacted()
	for _, step := range []struct {
		doing string
		do    func() error
	}{
		{"check the member", p.wait},
		{"wait for the compaction, which waits for the archive if there is one", func() error { return n.WaitCompacted(p.ctx, p.result.Compacted) }},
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
	if n.current.Load() != p.Handle {
		return errPurgeRefused
	}
	p.doing = "record the purge"
	marks, err := machine.ReadBackups(db)
	counts := kv.Counts()
	p.result.After, p.result.OldVersions, p.result.BackedUp = int64(db.Usage()), counts.Versions-counts.LiveKeys, len(marks) > 0
	if err == nil && len(marks) > 0 {
		err = db.SetPurgedAfter(marks[len(marks)-1].ID)
	}
	if err == nil && p.result.OldVersions == 0 {
		p.result.Superseded, err = kv.HasSuperseded()
	}
	return err
}

// checkSpace returns store.ErrNoRoom unless the disk has room for the rewritten files above --min-free-bytes.
func (p *purge) checkSpace() error {
	need, err := p.KV.PurgeRoom()
	if free, keep := p.DB.Free(), p.keepFree(); err == nil && free < need+keep {
		return fmt.Errorf("%w: a purge may take %d bytes, --min-free-bytes keeps %d free with the room for deletions, "+
			"and %d are free", store.ErrNoRoom, need, keep, free)
	}
	return err
}

// keepFree returns the disk space that a purge must leave.
func (p *purge) keepFree() uint64 {
	return p.node.MinFreeBytes + uint64(p.node.Space.Verdict().SetAside)
}

// purgeRecords deletes the records that have text of compacted versions, such as compression dictionaries.
func (p *purge) purgeRecords() error {
	n := p.node
	work := n.Writers.Work(throttle.Maintenance)
	return p.KV.Purge(p.ctx, mvcc.PurgeOptions{
		PauseApplier: n.applier.park, Rest: func() { work.Pause(p.ctx) }, KeepFree: p.keepFree(),
	})
}

// wait pauses before a condition is checked again. It fails if the purge must end.
func (p *purge) wait() error {
	if p.node.Damaged() || p.node.Corrupt() {
		return errPurgeRefused
	}
	return clock.Sleep(p.ctx, p.node.Clock, purgePause)
}

// purgeLog replaces all files of the log, because old entries hold the purged values. An entry can go only when the
// store has flushed it and, for up to purgeFollowerTimeout, active followers have it.
func (p *purge) purgeLog() error {
	n, db, log := p.node, p.DB, p.node.Replica.Log()
	if err := n.writer.do(log.BeginPurge); err != nil {
		return err
	}
	for began := n.now(); ; {
		durable, err := db.Durable()
		if err != nil {
			return err
		}
		through := n.flusher.truncatable(durable.Index) // only entries that the store has flushed (node.N3)
		for _, f := range n.Followers() {
			if f.Active && n.now()-began < purgeFollowerTimeout {
				through = min(through, f.Match)
			}
		}
		done := false
		err = n.writer.do(func() (err error) {
			if !n.Snapshots.refetching() && n.current.Load() == p.Handle { // a fetched store may be older and need the log
				done, err = log.ContinuePurge(through)
			}
			return err
		})
		if done || err != nil {
			return err
		}
		if n.Space.Verdict().DiskFull {
			return fmt.Errorf("%w for a new segment", store.ErrNoRoom)
		}
		if through == durable.Index && n.Applied().Position.Index > durable.Index {
			_, err = db.FlushSeqNum()
		}
		if err := errors.Join(err, p.wait()); err != nil {
			return err
		}
	}
}

// purgeOtherStores removes what an interrupted snapshot has left, and waits until replaced stores are removed.
func (p *purge) purgeOtherStores() error {
	st := p.node.Stores
	for st != nil {
		p.node.stores.removeUnfinished()
		var names []string
		err := st.Locked(func() (err error) {
			names, err = st.Dir.StoreNames()
			names = slices.DeleteFunc(names, func(name string) bool { return name == st.Dir.StoreName() })
			return err
		})
		if len(names) == 0 || err != nil {
			return err
		}
		if err := p.wait(); err != nil {
			return err
		}
	}
	return nil
}
