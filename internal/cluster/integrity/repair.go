package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/integrity/digest"
	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
	"holdfast/internal/state/command"
)

// The errors of Repair.
var (
	// ErrNothingToRepair: the member's state is trusted.
	ErrNothingToRepair = errors.New("this member is not in quarantine: there is nothing to repair")
	// ErrRepairing: another repair is under way.
	ErrRepairing = errors.New("this member is being repaired already")
	// ErrNobodyToAsk: there is no other member from which the state could be fetched.
	ErrNobodyToAsk = errors.New("there is no other member from which the state could be fetched; restore the member from a backup")
)

var errNoEntries = errors.New("the disk is too full for the entries that confirm it")

// Repaired is the result of a repair.
type Repaired struct {
	Index    ident.Index    // where the digests agreed
	Revision ident.Revision // where the hashes agreed
	Took     time.Duration
}

// Repair fetches the state of a member in quarantine from the leader, and compares digest and hash with those of the
// majority. If they agree, it ends the quarantine and clears the alarm. If ctx ends first, Repair can be called again.
func (g *Guard) Repair(ctx context.Context) (Repaired, error) {
	started := g.node.Clock.Now()
	if g.Divergence() != "" {
		return Repaired{}, ErrDiverged
	}
	if !g.repairable() {
		return Repaired{}, ErrNothingToRepair
	}
	if g.isSoleVoter() {
		return Repaired{}, ErrNobodyToAsk
	}
	if g.repairing.Swap(true) {
		return Repaired{}, ErrRepairing
	}
	defer g.repairing.Store(false)
	g.Logger.Info("fetching a new copy of this member's state", zap.String("cause", g.Quarantine()))
	if err := g.fetch(ctx); err != nil {
		return Repaired{}, fmt.Errorf("fetch a new copy of the state: %w", err)
	}
	r, err := g.confirm(ctx)
	if err != nil {
		return Repaired{}, err
	}
	if err := g.leaveQuarantine(ctx); err != nil {
		return Repaired{}, err
	}
	r.Took = g.node.Clock.Now() - started
	g.Logger.Info("this member's state agrees with the majority's again; serving requests", zap.Uint64("index", uint64(r.Index)),
		zap.Int64("revision", int64(r.Revision)), zap.Duration("took", r.Took))
	return r, nil
}

// fetch replaces the member's state by the leader's. If the disk has no room for both, it deletes the member's keys
// first. It does not do that while no majority agrees or has them, because they may be the right ones.
func (g *Guard) fetch(ctx context.Context) error {
	err := g.node.Snapshots.Refetch(ctx)
	if !errors.Is(err, snapshot.ErrNoRoom) || !g.singledOut() {
		return err
	}
	if hasKeys := g.node.Applied().Versions > 0; hasKeys && !g.othersHaveKeys(ctx) {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w; or start and repair the other members: this one deletes its keys "+
			"to make room only if a majority of the voters can read theirs", err))
	}
	// An alarm alone can be disarmed, but a member without keys must not serve again before a repair has ended.
	g.enterQuarantine(g.Quarantine())
	return g.node.Snapshots.RefetchInPlace(ctx, g.Quarantine())
}

// othersHaveKeys reports whether a majority of the voters has just read all keys, without this member and without those
// that are accused.
func (g *Guard) othersHaveKeys(ctx context.Context) bool {
	voters := g.node.Voters()
	readers := g.readKeys(ctx, voters, func(id ident.MemberID) bool { return !g.node.HasCorruptAlarm(id) })
	if len(readers) == len(g.othersAmong(voters)) {
		return true // of two voters, the other one is enough
	}
	return voters.Spare(func(id ident.MemberID) bool { return slices.Contains(readers, id) }) >= 0
}

// whileTakingEntries returns a context that also ends, with the reason as its cause, when the member has no room for
// further entries. A repair would otherwise wait for them in silence. The caller must call stop.
func (g *Guard) whileTakingEntries(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for g.wait(ctx, judgeInterval) == nil {
			if v := g.node.Space.Verdict(); v.Entries == space.NoEntries {
				missing := max(v.Missing+v.Missing/10, 1<<20) // the printed size may be rounded down
				cancel(fmt.Errorf("%w (%s); free at least %s there, and repair the member again",
					errNoEntries, v.Reason(), shell.Size(missing)))
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}

// confirm compares the digest and the keys of the new state with those of the majority.
func (g *Guard) confirm(ctx context.Context) (r Repaired, err error) {
	taking, stop := g.whileTakingEntries(ctx)
	defer stop()
	if r.Index, err = g.waitConfirmed(taking); err != nil {
		if cause := context.Cause(taking); errors.Is(cause, errNoEntries) {
			err = cause
		}
		return r, fmt.Errorf("compare the digest of the new state with the others': %w", err)
	}
	if r.Revision, err = g.sameKeys(ctx); err != nil {
		return r, fmt.Errorf("compare the keys of the new state with the others': %w", err)
	}
	return r, nil
}

// waitConfirmed waits until the majority confirms the member's digest at an entry after the adoption of the new state.
func (g *Guard) waitConfirmed(ctx context.Context) (ident.Index, error) {
	at := g.node.Applied().Position.Index
	// Log an entry. The leader then logs the time, and members compare at that entry. The alarm is
	// raised already, so the command changes nothing.
	if _, err := g.node.Propose(ctx, corruptAlarm(command.AlarmRaise, g.node.Identity.Member)); err != nil {
		return 0, err
	}
	for {
		v := g.verdict()
		if v.At.Index > at {
			switch v.Standing {
			case digest.Agrees:
				return v.At.Index, nil
			case digest.Differs:
				return 0, errors.New("it differs again; check this member's log, and replace its disk or the member")
			}
		}
		if err := g.wait(ctx, judgeInterval); err != nil {
			return 0, err
		}
	}
}

// sameKeys compares the hash of all keys with the majority. It tries again if no majority has
// answered for the same compacted revision, as while members compact.
func (g *Guard) sameKeys(ctx context.Context) (ident.Revision, error) {
	for {
		c, err := g.CompareHashes(ctx, 0)
		switch {
		case err != nil:
			return 0, err
		case c.Decided && slices.Contains(c.Agreed, g.node.Identity.Member):
			return c.Revision, nil
		case c.Decided:
			return 0, fmt.Errorf("at revision %d they have another hash than those of the majority", c.Revision)
		}
		if err := g.wait(ctx, time.Second); err != nil {
			return 0, err
		}
	}
}

// leaveQuarantine lets a repaired member serve again. It ends the quarantine on disk, then in memory, and clears the
// CORRUPT alarm. If the member's digest differs again by now, it goes back into quarantine.
func (g *Guard) leaveQuarantine(ctx context.Context) error {
	if g.QuarantineFile.Release != nil {
		if err := g.QuarantineFile.Release(); err != nil {
			return fmt.Errorf("end the quarantine: %w", err)
		}
	}
	q := &g.quarantine
	q.mu.Lock()
	q.mu.cause, q.mu.cleared = "", q.mu.alarmed // without an alarm now, a later one must not be cleared
	q.mu.Unlock()
	g.node.AlarmCheck.Trigger()
	v := g.verdict()
	if v.Standing == digest.Differs { // it differs again since waitConfirmed, and applyVerdict acts only once
		g.enterQuarantine(differsCause(v))
		return errors.New("it differs again; check this member's log, and replace its disk or the member")
	}
	g.updateTrust()
	if _, err := g.node.Propose(ctx, corruptAlarm(command.AlarmClear, g.node.Identity.Member)); err != nil {
		return fmt.Errorf("clear the alarm: %w (will retry)", err)
	}
	return nil
}
