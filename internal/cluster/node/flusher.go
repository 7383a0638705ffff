package node

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/ident"
)

// flushCheckInterval is how often the flusher checks the length of the log and the free disk space.
const flushCheckInterval = time.Second

// flusher flushes the store, has the log truncated, and checks the free disk space.
type flusher struct{ node *Node }

// run flushes the store when the log above the store's durable index has become long or old. Then the
// log can be truncated, and a restart has little to apply again. run also watches the free disk space.
func (k *flusher) run() {
	ticker := k.node.Clock.NewTicker(flushCheckInterval)
	defer ticker.Stop()
	durable, err := k.node.DB().Durable()
	if err != nil {
		k.node.Fail(fmt.Errorf("read the applied index that the store has flushed: %w", err))
		return
	}
	kept := followerProgress{}
	var through ident.Index // the index of the last truncation that was requested
	moved := k.node.now()   // when the durable index last moved, or the store had nothing to flush
	var flushing <-chan struct{}
	db := k.node.DB()
	k.node.space.check(k.node)
	for {
		select {
		case <-k.node.stop:
			return
		case <-k.node.failed:
			return
		case <-k.node.space.wanted:
			k.node.space.check(k.node)
			continue
		case <-flushing:
			flushing = nil
		case <-ticker.C():
		}
		k.node.space.check(k.node)
		if current := k.node.DB(); current != db {
			// The store was replaced. Flushes and truncations for the old one no longer matter.
			db, flushing, through = current, nil, 0
		}
		now, err := db.Durable()
		if err != nil {
			k.node.Fail(fmt.Errorf("read the applied index that the store has flushed: %w", err))
			return
		}
		applied := k.node.applied.Load().Position.Index
		// A store that was fetched anew can be older. The log still holds what follows it.
		if now.Index != durable.Index {
			durable, moved = now, k.node.now()
		}
		if next := k.truncateIndex(kept, k.truncatable(durable.Index)); next > through {
			through = next
			k.node.writer.truncate.put(truncation{through, db}) // only entries that the store has flushed (node.N3)
		}
		if applied == durable.Index {
			moved = k.node.now()
		}
		if flushing == nil && k.flushDue(durable.Index, applied, k.node.now()-moved) {
			if flushing, err = db.AsyncFlush(); err != nil {
				k.node.Fail(fmt.Errorf("flush the store: %w", err))
				return
			}
		}
	}
}

// truncatable returns the index up to which this member no longer needs the log: the store has flushed the entries, and
// raft knows that they are applied. raft learns that a little later, and reads the entries between when it campaigns.
func (k *flusher) truncatable(durable ident.Index) ident.Index {
	return min(durable, ident.Index(k.node.raftApplied.Load()))
}

// flushDue reports whether the log above the durable index is too long, or its oldest entry too old.
func (k *flusher) flushDue(durable, applied ident.Index, age time.Duration) bool {
	if applied <= durable {
		return false
	}
	return k.node.Replica.Log().SizeSince(durable+1) > k.node.FlushLogBytes ||
		uint64(applied-durable) > k.node.FlushLogEntries ||
		age > k.node.FlushInterval
}

// logSpaceChange writes a log line when disk space has become short or is sufficient again.
func (k *flusher) logSpaceChange(short bool, free, want uint64, cause error) {
	if !short {
		k.node.Logger.Info("there is enough disk space again; writes that grow the store are accepted")
		return
	}
	if cause == nil {
		k.node.Logger.Warn("free disk space is below --min-free-bytes; writes that grow the store are refused, but reads, deletes and "+
			"compactions continue: free up space, or enlarge the disk", zap.String("directory", k.node.Dir), zap.Uint64("free-bytes", free), zap.Uint64("wanted-bytes", want))
		return
	}
	// free is about the disk of the data directory, and the log may be on another. cause names the log's directory.
	k.node.Logger.Warn("the disk has no room for the next segment of the log; writes that grow the store are refused, but reads, deletes and compactions continue",
		zap.Error(cause))
}
