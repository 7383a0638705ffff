package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Members compare the hash of their keys at a revision (mvcc.HashKV), as in etcd. Unlike the
// running digest, the hash also covers what a store has lost after it was written.

// Hash implements node.Checker. It serves the peer call node.CallHash. Only a member that is about to delete its store
// asks for revision 0, so the files must be intact too (G5).
func (g *Guard) Hash(ctx context.Context, request []byte) ([]byte, error) {
	rev, err := decodeHashRequest(request)
	if err != nil {
		return nil, err
	}
	h, err := g.hash(ctx, rev)
	if err == nil && rev == 0 {
		err = g.checkFiles(ctx)
	}
	if err != nil {
		return nil, err
	}
	return appendHashResponse(h), nil
}

// checkFiles reads all files of the store. A hash does not show their damage if a cache has the keys. Damage stops the
// member, as it does when a read or the scrubber finds it.
func (g *Guard) checkFiles(ctx context.Context) error {
	h, err := g.node.Hold()
	if err != nil {
		return err
	}
	defer h.Release()
	tables, err := h.DB.Tables()
	if err != nil {
		return err
	}
	err = h.DB.CheckEach(tables, func() error { return cmp.Or(ctx.Err(), h.Err()) })
	if _, damage := errors.AsType[*store.Corruption](err); damage {
		g.node.Fail(fmt.Errorf("check the store for a member that catches up: %w", err))
	}
	return err
}

// hash hashes all keys at a revision; 0 means the latest.
func (g *Guard) hash(ctx context.Context, rev ident.Revision) (h keyHash, err error) {
	if g.node.Damaged() || g.Divergence() != "" {
		return h, node.ErrCorrupt
	}
	h.hash, h.compacted, h.revision, err = g.node.KV().HashKV(ctx, rev)
	return h, err
}

// Comparison is the result of comparing the members' keys at a revision.
type Comparison struct {
	Revision   ident.Revision
	Agreed     []ident.MemberID // members with the hash of the majority of the voters, by id
	Differ     []ident.MemberID // members with another hash, by id
	Unanswered []ident.MemberID // members without an answer, or with another compacted revision, by id
	// Decided reports that a majority of the voters has the same hash. Otherwise Agreed is empty,
	// and Differ holds all members that have answered, unless their answers are all the same.
	Decided bool
}

// CompareHashes asks all members for the hash of their keys at a revision and compares the answers.
// For 0 it takes the latest revision of this member. Every member reads all its keys for this.
func (g *Guard) CompareHashes(ctx context.Context, rev ident.Revision) (Comparison, error) {
	own, err := g.hash(ctx, rev)
	if err != nil {
		return Comparison{}, fmt.Errorf("hash the keys: %w", err)
	}
	answers := map[ident.MemberID]keyHash{g.node.Identity.Member: own}
	members := g.node.Replica.Machine().Members()
	var mu sync.Mutex
	var group sync.WaitGroup
	for _, m := range members {
		if m.ID == g.node.Identity.Member {
			continue
		}
		group.Go(func() {
			b, err := g.node.Transport.Call(ctx, m.ID, node.CallHash, appendHashRequest(own.revision))
			var h keyHash
			if err == nil {
				h, err = decodeHashResponse(b)
			}
			if err != nil {
				g.Logger.Debug("a member has not answered with the hash of its keys", zap.Stringer("member", m.ID), zap.Error(err))
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[m.ID] = h
		})
	}
	group.Wait()
	cs := g.node.Replica.Machine().ConfState()
	var ids []ident.MemberID
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	return compareHashes(own, answers, ids, memberIDs(cs.GetVoters()), memberIDs(cs.GetVotersOutgoing())), ctx.Err()
}

// compareHashes sorts the members into those that have the majority's hash, those that differ, and those without a
// usable answer. An answer is usable if it has the same revision and compacted revision as own. In a joint
// configuration, outgoing is not empty and needs a majority too.
func compareHashes(own keyHash, answers map[ident.MemberID]keyHash, members, voters, outgoing []ident.MemberID) Comparison {
	c := Comparison{Revision: own.revision}
	majorityHas := func(list []ident.MemberID, hash uint32) bool {
		count := 0
		for _, id := range list {
			if h, ok := answers[id]; ok && h == (keyHash{hash, own.compacted, own.revision}) {
				count++
			}
		}
		return count > len(list)/2
	}
	var majority uint32
	different := false
	for _, h := range answers {
		if h.compacted != own.compacted || h.revision != own.revision {
			continue
		}
		different = different || h.hash != own.hash
		if majorityHas(voters, h.hash) && (len(outgoing) == 0 || majorityHas(outgoing, h.hash)) {
			majority, c.Decided = h.hash, true
		}
	}
	for _, id := range members {
		switch h, ok := answers[id]; {
		case !ok || h.compacted != own.compacted || h.revision != own.revision:
			c.Unanswered = append(c.Unanswered, id)
		case c.Decided && h.hash == majority:
			c.Agreed = append(c.Agreed, id)
		case c.Decided || different:
			c.Differ = append(c.Differ, id)
		}
	}
	slices.Sort(c.Agreed)
	slices.Sort(c.Differ)
	slices.Sort(c.Unanswered)
	return c
}

// RaiseCorruptAlarms raises the CORRUPT alarm against the members that differ. As in etcd, the
// alarm is against member 0, which means all members, if no majority agrees.
func (g *Guard) RaiseCorruptAlarms(ctx context.Context, c Comparison) error {
	accused := c.Differ
	if !c.Decided && len(accused) > 0 {
		accused = []ident.MemberID{0}
	}
	for _, id := range accused {
		g.Metrics.differing.Inc()
		g.Logger.Error("a member's state differs from the majority's", zap.Stringer("member", id), zap.Int64("revision", int64(c.Revision)))
		if _, err := g.node.Propose(ctx, corruptAlarm(command.AlarmRaise, id)); err != nil {
			return fmt.Errorf("raise the alarm CORRUPT against member %v: %w", id, err)
		}
	}
	return nil
}

// InitialCheck compares this member's keys with the others' before it serves clients. If a majority has another hash,
// the member goes into quarantine. If the members that answer differ and none has a majority, InitialCheck returns an
// error. If too few members answer, it allows the start, because the running digest continues to compare.
func (g *Guard) InitialCheck(ctx context.Context) error {
	if g.isSoleVoter() || g.node.Corrupt() {
		return nil
	}
	c, err := g.CompareHashes(ctx, 0)
	switch {
	case err != nil && !errors.Is(err, context.DeadlineExceeded):
		return err
	case slices.Contains(c.Differ, g.node.Identity.Member) && c.Decided:
		g.enterQuarantine(fmt.Sprintf("at revision %d its keys have another hash than those of the majority", c.Revision))
	case len(c.Differ) > 0 && !c.Decided:
		return fmt.Errorf("at revision %d the keys of members %v have different hashes, and no majority agrees; start the other members, or this one "+
			"without --feature-gates=InitialCorruptCheck=true", c.Revision, c.Differ)
	case err != nil:
		g.Logger.Warn("the members did not hash their keys in time; this member starts serving without the initial corruption check")
	case len(c.Unanswered) > 0:
		g.Logger.Warn("not all members have reported their hash at this member's revision", zap.Stringers("silent", c.Unanswered))
	}
	return nil
}

// compareAfterScrub compares the keys with the other members after the scrubber has found inconsistent records. If all
// members have the same keys, this member's disk is not the cause, and it is not put into quarantine.
func (g *Guard) compareAfterScrub(ctx context.Context, problems int) {
	if g.isSoleVoter() {
		return
	}
	c, err := g.CompareHashes(ctx, 0)
	if err == nil && c.Decided && slices.Contains(c.Differ, g.node.Identity.Member) {
		g.enterQuarantine(fmt.Sprintf("%d records of its store do not fit together, and at revision %d its keys have another hash than those of the majority", problems, c.Revision))
	}
}
