package integrity

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/quorum"
	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/snapshot/transfer"
	"holdfast/internal/lib/ident"
)

// A member that was away may need a snapshot that fits on its disk only in place of its store. It then replaces the
// store by a placeholder, as a repair does, but it is not in quarantine. This file decides when it may do that (G5).
//
// Why the last copies are never given up: a member gives up a store only for a snapshot beyond its own commit index,
// and only if a majority without it has applied that far. Each member of that majority can later give up its store
// only for a still later snapshot, for which the same holds.

const (
	// catchUpInterval is how often the member looks whether it must do something to catch up.
	catchUpInterval = time.Second
	// offerLasts is how long a refused snapshot counts as offered. A leader repeats its offer every second.
	offerLasts = 3 * time.Second
	// reportsWait is how long the other members may take to apply the snapshot's entries, and to report that.
	reportsWait = time.Second
	// readingLasts is how long it counts that members have read their keys. They are not asked again meanwhile.
	readingLasts = 15 * time.Second
	// smallerPause lies between two snapshots that a full member asks for, if the first has left its disk full.
	smallerPause = 10 * time.Minute
)

// catchUp is the state of runCatchUp.
type catchUp struct {
	*Guard
	readers     []ident.MemberID // the members that have read all their keys
	readersEnd  time.Duration    // until when that counts
	nextSmaller time.Duration    // see smallerPause
}

// runCatchUp does what a member needs beyond raft to catch up, until ctx ends.
func (g *Guard) runCatchUp(ctx context.Context) {
	c := catchUp{Guard: g}
	for g.wait(ctx, catchUpInterval) == nil {
		c.askForSnapshot(ctx)
		if s := g.node.Snapshots.Shortage(); s != nil && c.mayGiveUpStore(ctx, s) {
			if err := g.node.GiveUpStore(s); err != nil && ctx.Err() == nil {
				g.Logger.Warn("this member keeps its outdated store for now", zap.Error(err))
			}
		}
	}
}

// askForSnapshot asks the leader for a snapshot in the two cases in which raft may send none. A member without keys
// may have all entries in its log. A member with a full disk takes no entries, although they may delete most keys.
func (c *catchUp) askForSnapshot(ctx context.Context) {
	n := c.node
	keyless := n.Keyless()
	if !keyless && !n.Space.Verdict().DiskFull {
		c.nextSmaller = 0
	}
	smaller := !n.Corrupt() && n.Clock.Now() >= c.nextSmaller && n.Space.LeadersStoreMakesRoom()
	if !keyless && !smaller || c.isOffered(n.Snapshots.Shortage()) {
		return
	}
	err := n.Snapshots.Ask(ctx)
	if err == nil {
		c.nextSmaller = n.Clock.Now() + smallerPause
	} else if !errors.Is(err, snapshot.ErrNoRoom) { // the transport has logged that
		c.Logger.Debug("no snapshot has arrived; will ask again", zap.Error(err))
	}
}

// isOffered reports whether a leader has offered the snapshot a moment ago.
func (c *catchUp) isOffered(s *transfer.Shortage) bool {
	return s != nil && c.node.Clock.Now()-s.At < offerLasts
}

// mayGiveUpStore reports whether the snapshot fits only in place of the store, and whether the others can do without
// that store (G5).
func (c *catchUp) mayGiveUpStore(ctx context.Context, s *transfer.Shortage) bool {
	n := c.node
	// A state that is not trusted may be the right one after all. Only an operator's repair gives that up.
	if !s.FitsInPlace || !c.isOffered(s) || n.Corrupt() {
		return false
	}
	// The member's own configuration is as old as its store.
	meta := s.Offer.GetSnapshot().GetMetadata()
	voters := quorum.VotersOf(meta.GetConfState().GetVoters(), meta.GetConfState().GetVotersOutgoing())
	upToDate := func(id ident.MemberID) bool { return n.Peers.HasApplied(id, ident.Index(meta.GetIndex())) }
	if voters.Spare(upToDate) < 0 && (c.wait(ctx, reportsWait) != nil || voters.Spare(upToDate) < 0) {
		return false
	}
	if n.Clock.Now() >= c.readersEnd {
		c.readers = c.readKeys(ctx, voters, upToDate)
		c.readersEnd = n.Clock.Now() + readingLasts
	}
	// If the reading took long, the next call finds a new offer, and still has these readers.
	hasKeys := func(id ident.MemberID) bool { return slices.Contains(c.readers, id) && upToDate(id) }
	return c.isOffered(s) && voters.Spare(hasKeys) >= 0
}

// readKeys makes those other voters that ask selects read all their keys. Damage shows only when it is read, so until
// then this member may have the only copy of a key. readKeys returns the voters that have succeeded, as soon as they
// are a majority or all have answered.
func (g *Guard) readKeys(ctx context.Context, voters quorum.Voters, ask func(ident.MemberID) bool) []ident.MemberID {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	asked := slices.DeleteFunc(g.othersAmong(voters), func(id ident.MemberID) bool { return !ask(id) })
	answers := make(chan ident.MemberID, len(asked)) // 0 for a failure
	for _, id := range asked {
		go func() {
			if _, err := g.node.Transport.Call(ctx, id, node.CallHash, appendHashRequest(0)); err != nil {
				id = 0
			}
			answers <- id
		}()
	}
	var readers []ident.MemberID
	for range asked {
		if id := <-answers; id != 0 {
			readers = append(readers, id)
		}
		if voters.Spare(func(id ident.MemberID) bool { return slices.Contains(readers, id) }) >= 0 {
			cancel() // the remaining calls return at once
		}
	}
	return readers
}

// othersAmong returns the voters of both halves of a configuration, without this member.
func (g *Guard) othersAmong(voters quorum.Voters) []ident.MemberID {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(voters.Incoming, voters.Outgoing))))
	return slices.DeleteFunc(all, func(id ident.MemberID) bool { return id == g.node.Identity.Member })
}
