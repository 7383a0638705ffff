package node

import (
	"fmt"
	"time"

	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

// flushCheckInterval is how often the flusher checks the length of the log and the free disk space.
const flushCheckInterval = time.Second

// flusher flushes the store, has the log truncated, and checks the free disk space.
type flusher struct {
	*env
	shared  *published
	replica *replica.Replica
	space   *Space
	writer  *writer
	faultOf func(ident.MemberID) health.Fault // see Peers.FaultOf

	// The limits of the log. Config describes them.
	flushLogBytes, keepLogBytes int64
	flushLogEntries             uint64
	flushInterval, keepLogTime  time.Duration

	store    *Handle         // of the last check
	durable  ident.Index     // the applied index that the store has flushed
	moved    time.Duration   // when durable last moved, or the store had nothing to flush
	through  ident.Index     // the index of the last truncation that was requested
	flushing <-chan struct{} // nil unless a flush is under way
	kept     followerProgress
}

// run checks the log and the free disk space regularly, and after each flush.
func (k *flusher) run() error {
	ticker := k.clock.NewTicker(flushCheckInterval)
	defer ticker.Stop()
	k.kept, k.moved = followerProgress{}, k.now()
	for {
		k.space.check(k.durable)
		select {
		case <-k.stop:
			return nil
		case <-k.space.wanted:
			continue
		case <-k.flushing:
			k.flushing = nil
		case <-ticker.C():
		}
		if err := k.checkLog(); err != nil {
			return err
		}
	}
}

// checkLog has the log truncated as far as the store has flushed and followers
// allow. It starts a flush when the unflushed part of the log has become long
// or old, so that a restart has little to apply again.
func (k *flusher) checkLog() error {
	h, err := k.shared.Hold()
	if err != nil {
		return err
	}
	defer h.Release()
	if h != k.store {
		// Flushes and truncations for a replaced store no longer matter.
		k.store, k.flushing, k.through = h, nil, 0
	}
	durable, err := h.DB.Durable()
	if err != nil {
		return fmt.Errorf("read the applied index that the store has flushed: %w", err)
	}
	applied := k.shared.applied.Load().Position.Index
	if durable.Index != k.durable || !k.space.Verdict().Ample {
		k.space.storeBytes.Store(int64(h.DB.Measure()))
	}
	// A store that was fetched anew can be older. The log still holds what follows it.
	if durable.Index != k.durable || durable.Index == applied {
		k.durable, k.moved = durable.Index, k.now()
	}
	if next := k.truncateIndex(k.kept, k.shared.truncatable(k.durable)); next > k.through {
		k.through = next
		k.writer.truncate(next, h)
	}
	// A flush that fails stops the member, and the log has all that it would write.
	age := k.now() - k.moved
	if k.space.Verdict().DiskFull && h.DB.SpaceToFlush() != nil {
		age = 0 // only a long log is worth that risk
	}
	if k.flushing == nil && k.flushDue(k.durable, applied, age) && h.DB.Free() > 0 {
		if k.flushing, err = h.DB.AsyncFlush(); err != nil {
			return fmt.Errorf("flush the store: %w", err)
		}
	}
	return nil
}

// flushDue reports whether the log above the durable index is too long, or its oldest entry too old.
func (k *flusher) flushDue(durable, applied ident.Index, age time.Duration) bool {
	if applied <= durable {
		return false
	}
	return k.replica.Log().SizeSince(durable+1) > k.flushLogBytes ||
		uint64(applied-durable) > k.flushLogEntries ||
		age > k.flushInterval
}
