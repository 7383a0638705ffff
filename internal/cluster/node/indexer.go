package node

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// indexer wakes the goroutine that fills the index of keys. The applier creates that index when its
// searches for old versions become too expensive.
type indexer struct{ wake chan struct{} }

// wakeIfNeeded wakes the indexer if there is an index to fill. It is called with every batch.
func (i *indexer) wakeIfNeeded(kv *mvcc.Store) {
	if kv.NeedsIndexing() {
		signal(i.wake)
	}
}

// run fills the index whenever there is one to fill, with pauses while writers wait. A replaced store ends the attempt;
// any other read error stops the member.
func (i *indexer) run(ctx context.Context, n *Node) {
	for await(n, i.wake) {
		kv := n.KV()
		if !kv.NeedsIndexing() {
			continue
		}
		started := n.now()
		work := n.Writers.Work(sweepThrottle)
		keys, bytes, err := kv.IndexKeys(func() error {
			work.Pause(ctx)
			return ctx.Err()
		})
		switch {
		case errors.Is(err, store.ErrReplaced), ctx.Err() != nil:
		case err != nil:
			n.Fail(fmt.Errorf("read all keys for their index: %w", err))
			return
		case keys > 0:
			n.Logger.Info("built the key index", zap.Int64("keys", keys), zap.Int64("bytes", bytes), zap.Duration("took", n.now()-started))
		}
	}
}
