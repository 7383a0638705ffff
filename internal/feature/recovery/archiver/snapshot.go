package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// snapshot is the state of the store at one position. It keeps the store open until close.
type snapshot struct {
	*store.Snapshot
	store        *node.Handle
	applied      store.Applied
	takenAt      time.Time
	completeFrom ident.Revision // the first revision at which a read finds every version
}

var errUnconfirmed = errors.New("a quorum has not confirmed this member's state")

// The longest time to wait for a majority, and between two looks.
const (
	confirmTimeout      = 10 * time.Second
	confirmPollInterval = 20 * time.Millisecond
)

// openSnapshot takes a snapshot and waits until a majority has the same state, so that a faulty member cannot spoil the
// archive.
func (a *Archiver) openSnapshot(ctx context.Context) (*snapshot, error) {
	snap, err := a.takeSnapshot()
	if err != nil {
		return nil, err
	}
	if err := a.waitConfirmed(ctx, snap.applied.Position.Index); err != nil {
		snap.close()
		return nil, err
	}
	return snap, nil
}

// takeSnapshot takes a snapshot that no other member has confirmed yet.
func (a *Archiver) takeSnapshot() (*snapshot, error) {
	h, err := a.Node.Hold()
	if err != nil {
		return nil, err
	}
	if err := h.DB.EnterForKeys(); err != nil { // a majority may confirm the store that replaces a placeholder
		h.Release()
		return nil, err
	}
	h.DB.Leave()
	snap := &snapshot{store: h, Snapshot: h.DB.Snapshot(), takenAt: a.Clock.Wall()}
	if err := snap.read(); err != nil {
		snap.close()
		return nil, err
	}
	return snap, nil
}

func (snap *snapshot) read() (err error) {
	if snap.applied, err = store.ReadApplied(snap.Snapshot); err != nil {
		return err
	}
	snap.completeFrom, err = mvcc.CompleteFrom(snap.Snapshot)
	return err
}

func (snap *snapshot) close() {
	_ = snap.Snapshot.Close() // it fails only if it is closed already
	snap.store.Release()
}

func (snap *snapshot) position() archive.Position {
	return archive.Position{Revision: snap.applied.Revision, Index: snap.applied.Position.Index}
}

// eachRow visits the whole state as a base backup has it: users, roles and leases, and then the latest version of each key.
// The row is valid during the call. It slows down while the member applies entries.
func (a *Archiver) eachRow(ctx context.Context, snap *snapshot, visit func(*archive.Row) error) error {
	visit = a.throttled(ctx, visit)
	var row archive.Row
	err := eachRecord(snap, func(key, value []byte) error {
		row = archive.Row{Key: key, At: uint64(snap.applied.Position.Index), Record: value}
		return visit(&row)
	})
	if err != nil {
		return err
	}
	return mvcc.LatestVersions(ctx, snap, snap.applied.Revision, func(key []byte, rev ident.Revision, value []byte) error {
		row = archive.Row{Key: key, At: uint64(rev), Record: value}
		return visit(&row)
	})
}

// throttled returns a visit that pauses while the member applies entries.
func (a *Archiver) throttled(ctx context.Context, visit func(*archive.Row) error) func(*archive.Row) error {
	applied, rows := a.Node.Applied().Position.Index, 0
	wait := func(d time.Duration) error {
		before := applied
		if applied = a.Node.Applied().Position.Index; applied == before {
			return nil
		}
		return clock.Sleep(ctx, a.Clock, d)
	}
	scan := throttle.Scan{Share: throttle.Archiving, Now: a.Clock.Now, Resumed: a.Clock.Now(), Wait: wait}
	return func(row *archive.Row) error {
		if rows++; rows%64 != 0 {
			return visit(row)
		}
		return cmp.Or(visit(row), scan.Pause(0))
	}
}

// waitConfirmed waits until a majority has confirmed this member's state at an index or a later one. A member
// that no longer leads gives up at once, because it may have a remainder to write.
func (a *Archiver) waitConfirmed(ctx context.Context, index ident.Index) error {
	for began := a.Clock.Now(); a.Integrity.Confirmed() < index; {
		if err := clock.Sleep(ctx, a.Clock, confirmPollInterval); err != nil {
			return err
		}
		if _, leading := a.Node.ClusterTime(); !leading || a.Clock.Now()-began > confirmTimeout {
			return fmt.Errorf("%w at entry %d", errUnconfirmed, index)
		}
	}
	return nil
}
