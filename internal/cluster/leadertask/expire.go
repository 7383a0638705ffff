package leadertask

import (
	"bytes"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
)

// Limits for a batch of expired leases. If the applier needs longer than slowBatch for a batch, the
// next one is smaller. If it needs less than fastBatch, the next one is larger. Only the applier's
// time counts, and not that of the disk, because no other command waits for the disk.
const (
	firstBatch = 64
	minBatch   = 8
	maxBatch   = 256
	slowBatch  = 2 * time.Millisecond
	fastBatch  = time.Millisecond
)

// expire revokes, in batches, all leases whose deadline and grace period have passed at the cluster time now, as far
// as their keys fit on the disks. It returns false if a proposal failed or ctx ended. If this member still leads at a
// later turn, it tries again.
func (c *expiry) expire(ctx context.Context, now uint64) bool {
	leases := c.Node.Leases()
	for ctx.Err() == nil {
		ids, more := leases.Due(now-min(now, lease.Grace), c.batch)
		for ids = c.fitting(ids); len(ids) > 0; {
			count := c.readAhead(ctx, ids)
			if !c.revoke(ctx, ids[:count]) {
				return false
			}
			ids = ids[count:]
		}
		if !more {
			return true
		}
	}
	return false
}

// Limits for reading the keys of leases ahead.
const (
	aheadLeases    = 16   // a member that does not lead reads nothing if more leases are about to end
	aheadMinKeys   = 16   // fewer keys of a lease are not worth it
	aheadMaxKeys   = 4096 // keys of a lease
	aheadTotalKeys = 1000 // keys of all leases that end together
	aheadPiece     = 32   // keys that are read between two pauses

	// aheadTime is how long before its deadline a member that does not lead reads the keys of a lease.
	// It learns the time from the leader, which may be an interval behind.
	aheadTime = uint64(2 * interval)
)

// readAhead loads the keys of leases into the row cache before these leases end. The applier searches
// the store for each key that it deletes. With a thousand keys that were written long ago, all other
// commands would wait for tens of milliseconds.
//
// It returns how many of the leases, at least one, should end together. The others are left for the next call.
func (c *expiry) readAhead(ctx context.Context, ids []ident.LeaseID) int {
	read := 0
	for i, id := range ids {
		var keys [][]byte
		err := c.Node.Leases().Keys(id, func(key []byte) bool {
			keys = append(keys, bytes.Clone(key))
			return len(keys) < aheadMaxKeys
		})
		if err != nil || len(keys) < aheadMinKeys { // the applier meets the same failure and reports it
			continue
		}
		for piece := range slices.Chunk(keys, aheadPiece) {
			if ctx.Err() != nil {
				return len(ids)
			}
			began := c.Clock.Now()
			c.Node.Warm(piece)
			c.Node.KeepTime() // this may take long, and the cluster time must be logged meanwhile (leadertask.K2)
			_ = clock.Sleep(ctx, c.Clock, throttle.Expiry.After(c.Clock.Now()-began))
		}
		if read += len(keys); read >= aheadTotalKeys {
			return i + 1
		}
	}
	return len(ids)
}

// revoke proposes the expiry of a batch of leases, and reports whether that succeeded. It adapts the size of
// the next batch to the time that applying took, and pauses, so that a put waits for one batch at most (leadertask.K3).
func (c *expiry) revoke(ctx context.Context, ids []ident.LeaseID) bool {
	before := c.Node.ApplyTime()
	payload := command.AppendLeaseExpire(nil, &command.LeaseExpire{IDs: ids})
	if err := c.propose(ctx, command.Command{Kind: command.KindLeaseExpire, Payload: payload}); err != nil {
		if ctx.Err() == nil {
			c.Logger.Warn("could not revoke expired leases; will retry", zap.Int("leases", len(ids)), zap.Error(err))
		}
		return false
	}
	took := c.Node.ApplyTime() - before
	switch {
	case took > slowBatch:
		c.batch = max(c.batch/2, minBatch)
	case took < fastBatch && len(ids) == c.batch:
		c.batch = min(c.batch*2, maxBatch)
	}
	_ = clock.Sleep(ctx, c.Clock, throttle.Expiry.After(took))
	return true
}
