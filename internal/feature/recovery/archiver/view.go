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

// view is a snapshot of the store.
type view struct {
	*pebble.Snapshot
	store        *node.Handle
	applied      store.Applied
	wall         time.Time
	completeFrom ident.Revision // the first revision at which a read finds every version
}

var errUnconfirmed = errors.New("a quorum has not confirmed this member's state")

// The longest time to wait for a majority, and between two looks.
const (
	confirmTimeout      = 10 * time.Second
	confirmPollInterval = 20 * time.Millisecond
)

// openView takes a view and waits until a majority has the same state, so that a faulty member cannot spoil the
// archive.
func (a *Archiver) openView(ctx context.Context) (*view, error) {
	h, err := a.Node.Hold()
	if err != nil {
		return nil, err
	}
	v := &view{store: h, Snapshot: h.DB.NewSnapshot(), wall: a.Clock.Wall()}
	err = v.read()
	if err == nil {
		err = a.waitConfirmed(ctx, v.applied.Position.Index)
	}
	if err != nil {
		v.close()
		return nil, err
	}
	return v, nil
}

func (v *view) read() (err error) {
	if v.applied, err = store.ReadApplied(v.Snapshot); err != nil {
		return err
	}
	v.completeFrom, err = mvcc.CompleteFrom(v.Snapshot)
	return err
}

func (v *view) close() {
	_ = v.Snapshot.Close() // it fails only if it is closed already
	v.store.Release()
}

func (v *view) point() archive.Point {
	return archive.Point{Revision: v.applied.Revision, Index: v.applied.Position.Index}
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
