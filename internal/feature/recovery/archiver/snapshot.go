package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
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
	h, err := a.Node.Hold()
	if err != nil {
		return nil, err
	}
	snap := &snapshot{store: h, Snapshot: h.DB.Snapshot(), takenAt: a.Clock.Wall()}
	err = snap.read()
	if err == nil {
		err = a.waitConfirmed(ctx, snap.applied.Position.Index)
	}
	if err != nil {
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
// The row is valid during the call. It slows down while the member applies entries; see throttle.
func (a *Archiver) eachRow(ctx context.Context, snap *snapshot, visit func(*archive.Row) error) error {
	throttle := throttle{node: a.Node, clock: a.Clock, resumedAt: a.Clock.Now(), applied: a.Node.Applied().Position.Index}
	var row archive.Row
	err := eachRecord(snap, func(key, value []byte) error {
		row = archive.Row{Key: key, At: uint64(snap.applied.Position.Index), Record: value}
		return cmp.Or(visit(&row), throttle.pause(ctx))
	})
	if err != nil {
		return err
	}
	return mvcc.LatestVersions(ctx, snap, snap.applied.Revision, func(key []byte, rev ident.Revision, value []byte) error {
		row = archive.Row{Key: key, At: uint64(rev), Record: value}
		return cmp.Or(visit(&row), throttle.pause(ctx))
	})
}

// After each workSlice, a throttle sleeps pauseFactor times as long.
const (
	workSlice   = 5 * time.Millisecond
	pauseFactor = 3
)

// throttle slows a scan of the store while the member applies entries, so that clients hardly notice the scan.
type throttle struct {
	node      Node
	clock     node.Clock
	resumedAt time.Duration // when the last pause ended
	applied   ident.Index   // at the last pause
	rows      int
}

// pause is called for each row. After each workSlice it sleeps if the member has applied entries meanwhile.
func (t *throttle) pause(ctx context.Context) (err error) {
	if t.rows++; t.rows%64 != 0 {
		return nil
	}
	worked := t.clock.Now() - t.resumedAt
	if worked < workSlice {
		return nil
	}
	if applied := t.node.Applied().Position.Index; applied != t.applied {
		t.applied, err = applied, node.Sleep(ctx, t.clock, pauseFactor*worked)
	}
	t.resumedAt = t.clock.Now()
	return err
}

// waitConfirmed waits until a majority has confirmed this member's state at an index or a later one.
func (a *Archiver) waitConfirmed(ctx context.Context, index ident.Index) error {
	for began := a.Clock.Now(); a.Integrity.Confirmed() < index; {
		if err := node.Sleep(ctx, a.Clock, confirmPollInterval); err != nil {
			return err
		}
		if a.Clock.Now()-began > confirmTimeout {
			return fmt.Errorf("%w at entry %d", errUnconfirmed, index)
		}
	}
	return nil
}
