package archiver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// snapshot is a snapshot of the store.
type snapshot struct {
	*pebble.Snapshot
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
	snap := &snapshot{store: h, Snapshot: h.DB.NewSnapshot(), takenAt: a.Clock.Wall()}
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

// waitConfirmed waits until a majority has confirmed this member's state at an index or a later one.
func (a *Archiver) waitConfirmed(ctx context.Context, index ident.Index) error {
	if a.Integrity.Confirmed() >= index {
		return nil
	}
	began := a.Clock.Now()
	ticker := a.Clock.NewTicker(confirmPollInterval)
	defer ticker.Stop()
	for a.Integrity.Confirmed() < index {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C():
		}
		if a.Clock.Now()-began > confirmTimeout {
			return fmt.Errorf("%w at entry %d", errUnconfirmed, index)
		}
	}
	return nil
}
