package node_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/cluster/node"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
)

// TestChangeMembers asks different members for changes. Each change is made once, removed members
// stop with ErrRemoved, and the refusals of the leader reach every caller.
func TestChangeMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all := seats(t, 5, func(c *node.Config) { c.Settings.StrictReconfigCheck = true })
		first := leader(t, all)
		time.Sleep(6 * time.Second) // the change needs members that have been connected for some time
		rest := others(all, first)
		for _, s := range []*seat{first, rest[0]} {
			for want, c := range map[error]command.MemberChange{
				member.ErrIDNotFound:    remove(12345),
				command.ErrMemberChange: {},
				member.ErrPeerURLExists: {Steps: []command.MemberStep{{Op: command.AddVoter, ID: 99, PeerURLs: []string{"http://127.0.0.1:2380"}}}},
			} {
				if _, err := s.ChangeMembers(t.Context(), c); !errors.Is(err, want) {
					t.Errorf("member %v: %v, not %v", s.ID.Member, err, want)
				}
			}
		}
		reply, err := rest[0].ChangeMembers(t.Context(), remove(rest[1].ID.Member))
		if err != nil || reply.Err != nil {
			t.Fatalf("remove through a follower: %v, %v", err, reply.Err)
		}
		if err := <-rest[1].Ended; !errors.Is(err, node.ErrRemoved) {
			t.Errorf("the removed member's Run: %v", err)
		}
		rest[1].Ended <- nil
		check(t, rest[1].Stop())
		if n := len(rest[0].Replica.Machine().Members()); n != 4 {
			t.Errorf("%d members", n)
		}
		// The leader removes itself. It hands over first, so writes continue.
		l := load{Stop: make(chan struct{})}
		l.Run(t, "load", func() *node.Node { return rest[0].Node }, 4)
		time.Sleep(5 * testTick)
		if _, err := first.ChangeMembers(t.Context(), remove(first.ID.Member)); err != nil {
			t.Errorf("the leader removes itself: %v", err)
		}
		if err := <-first.Ended; !errors.Is(err, node.ErrRemoved) {
			t.Errorf("the removed leader's Run: %v", err)
		}
		first.Ended <- nil
		check(t, first.Stop())
		time.Sleep(10 * testTick)
		close(l.Stop)
		l.Group.Wait()
		if took := time.Duration(l.Longest.Load()); took > 6*testTick {
			t.Errorf("a write took %v, an election timeout is %v", took, 10*testTick)
		}
		leader(t, all)
		level(t, all)
		once(t, all)
	})
}

// TestJointChange removes two voters in one change. That uses a joint configuration, which raft
// leaves by itself. The next change waits until it has.
func TestJointChange(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all := seats(t, 5, nil)
		first := leader(t, all)
		rest := others(all, first)
		type result struct {
			name string
			err  error
		}
		results := make(chan result, 2)
		go func() {
			_, err := rest[0].ChangeMembers(t.Context(), remove(rest[2].ID.Member, rest[3].ID.Member))
			results <- result{"two", err}
		}()
		go func() {
			_, err := rest[1].ChangeMembers(t.Context(), remove(rest[1].ID.Member))
			results <- result{"one", err}
		}()
		// A member that removes itself may stop before its caller gets the answer.
		for range 2 {
			if r := <-results; r.err != nil && (r.name == "two" || !errors.Is(r.err, node.ErrStopped)) {
				t.Errorf("%s: %v", r.name, r.err)
			}
		}
		for _, s := range rest[1:] {
			if err := <-s.Ended; !errors.Is(err, node.ErrRemoved) {
				t.Errorf("member %v: %v", s.ID.Member, err)
			}
			s.Ended <- nil
			check(t, s.Stop())
		}
		cs := leader(t, all).Replica.Machine().ConfState()
		if len(cs.GetVoters()) != 2 || len(cs.GetVotersOutgoing()) != 0 {
			t.Errorf("the configuration is %v", cs)
		}
		write(t, rest[0], "a", "x")
		level(t, all)
	})
}

// TestChangesOverLeaders changes the membership while leaders are killed. Each change is made
// exactly once.
func TestChangesOverLeaders(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all := seats(t, 5, nil)
		leader(t, all)
		for round := range 2 {
			first := leader(t, all)
			rest := others(all, first)
			goes, asked := rest[0], rest[1]
			done := make(chan error, 1)
			go func() {
				_, err := asked.ChangeMembers(t.Context(), remove(goes.ID.Member))
				done <- err
			}()
			first.Kill()
			// The old leader may have committed the change before it was killed. The second attempt
			// then finds the member removed.
			if err := <-done; err != nil && !errors.Is(err, member.ErrIDRemoved) {
				t.Errorf("round %d: %v", round, err)
			}
			if err := <-goes.Ended; !errors.Is(err, node.ErrRemoved) {
				t.Errorf("round %d: %v", round, err)
			}
			goes.Ended <- nil
			check(t, goes.Stop())
			first.Start()
			leader(t, all)
			write(t, asked, fmt.Sprint(round), "x")
			level(t, all)
		}
	})
}

// TestReadsOfTheLastVoter removes one of two voters. The other one, now the sole voter, must not
// answer a linearizable read before it has applied what the removed voter acknowledged.
func TestReadsOfTheLastVoter(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all := seats(t, 2, nil)
		first := leader(t, all)
		s := others(all, first)[0]
		write(t, s, "a", "x")
		level(t, all)
		resume, err := first.Park()
		check(t, err)
		reply := write(t, s, "b", "x") // the follower has applied it, the leader's applier is parked
		gone := make(chan error, 1)
		go func() {
			_, err := first.ChangeMembers(context.Background(), remove(s.ID.Member))
			gone <- err
		}()
		for range 50 {
			ctx, cancel := context.WithTimeout(t.Context(), testTick)
			if err := first.ReadIndex(ctx); err == nil && first.KV().Revision() < reply.Revision {
				t.Fatalf("a linearizable read at revision %d, %d was acknowledged before it", first.KV().Revision(), reply.Revision)
			}
			cancel()
		}
		resume()
		check(t, <-gone)
		check(t, first.ReadIndex(t.Context()))
		have := first.KV().Revision()
		synctest.Wait() // the loop publishes the change after the applier has applied it
		if have < reply.Revision || !first.Status().SoleVoter {
			t.Errorf("at revision %d after %d; %+v", have, reply.Revision, first.Status())
		}
		if err := <-s.Ended; !errors.Is(err, node.ErrRemoved) {
			t.Errorf("the removed member's Run: %v", err)
		}
		s.Ended <- nil
		check(t, s.Stop())
	})
}

// held is a Caller that blocks the applier.
type held struct{ told, goOn chan struct{} }

// deaf is a Caller that ignores the result.
type deaf struct{}

func (deaf) OnResult(machine.Reply, error, bool) {}
func (deaf) Canceled() bool                      { return false }

func (c held) OnResult(machine.Reply, error, bool) { close(c.told); <-c.goOn }
func (c held) Canceled() bool                      { return false }

// TestReadsBehindTheChange is TestReadsOfTheLastVoter for entries that were committed together with
// the change. The removed member may have acknowledged them too.
func TestReadsBehindTheChange(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs entries of 17 MiB")
	}
	bubble(t, func(t *testing.T) {
		_, all := seats(t, 2, func(c *node.Config) { c.Settings.MaxRequestBytes = 64 << 20 })
		first := leader(t, all)
		s := others(all, first)[0]
		resume, err := first.Park() // the leader's applier falls behind
		check(t, err)
		large := strings.Repeat("x", 17<<20) // the applier gets 16 MiB at a time
		first.ProposeAsync(deaf{}, put("large", large))
		synctest.Wait()
		gone := make(chan error, 1)
		go func() {
			_, err := first.ChangeMembers(context.Background(), remove(s.ID.Member))
			gone <- err
		}()
		synctest.Wait()
		busy := held{make(chan struct{}), make(chan struct{})}
		first.ProposeAsync(busy, put("large", large))
		synctest.Wait()
		reply := write(t, s, "b", "x") // acknowledged by the follower
		resume()
		<-busy.told
		check(t, <-gone)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), testTick)
		defer cancel()
		if err := first.ReadIndex(ctx); err == nil && first.KV().Revision() < reply.Revision {
			t.Errorf("a linearizable read at revision %d, %d was acknowledged before it", first.KV().Revision(), reply.Revision)
		}
		close(busy.goOn)
		<-s.Ended
		s.Ended <- nil
		check(t, s.Stop())
	})
}

// TestStrictOfTheAsked checks which --strict-reconfig-check applies: that of the member that
// was asked, whichever member leads. A member of an older version does not send its setting. Then
// the leader's applies.
func TestStrictOfTheAsked(t *testing.T) {
	for leads := range 2 {
		for _, asked := range []string{"strict", "lenient", "old"} {
			bubble(t, func(t *testing.T) {
				_, all := seats(t, 3, func(c *node.Config) { c.Settings.StrictReconfigCheck = c.Identity.Incarnation == 1 })
				check(t, leader(t, all).TransferLeadership(t.Context(), all[leads].ID.Member))
				if first := leader(t, all); first != all[leads] {
					t.Fatalf("member %v leads", first.ID.Member)
				}
				all[2].Kill()
				time.Sleep(10 * testTick)
				// With a fourth member, two connected members are no longer a majority.
				change := command.MemberChange{Steps: []command.MemberStep{{Op: command.AddVoter, ID: 101, PeerURLs: []string{"http://127.0.0.1:1"}}}}
				var err error
				refused := asked == "strict"
				switch asked {
				case "strict":
					_, err = all[0].ChangeMembers(t.Context(), change)
				case "lenient":
					_, err = all[1].ChangeMembers(t.Context(), change)
				default:
					refused = leads == 0
					_, err = all[1-leads].Propose(t.Context(), command.Command{Kind: command.KindMemberChange, AuthRevision: command.ByMember,
						Payload: command.AppendMemberChange(nil, &change)})
				}
				if refused != errors.Is(err, member.ErrUnhealthy) || !refused && err != nil {
					t.Errorf("member %d leads, the %s one is asked: %v", leads, asked, err)
				}
			})
		}
	}
}

// TestSurvivorOfARemovalLeads cuts the power of the last member right after the other one was removed. It must know that
// the removal is committed, because it gets no vote from the other. Syncs are slow, so an answer before the sync would show.
func TestSurvivorOfARemovalLeads(t *testing.T) {
	for _, led := range []bool{true, false} {
		bubble(t, func(t *testing.T) {
			_, all := seatsOn(t, 2, nil, func(s *seat) vfs.FS {
				return errorfs.Wrap(s.Disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind == errorfs.OpFileSyncData && strings.HasPrefix(op.Path, "log/") {
						time.Sleep(testTick / 2)
					}
					return nil
				}))
			})
			survivor := leader(t, all)
			if !led {
				survivor = others(all, survivor)[0]
			}
			removed := others(all, survivor)[0]
			if reply, err := survivor.ChangeMembers(t.Context(), remove(removed.ID.Member)); err != nil || reply.Err != nil {
				t.Fatalf("remove: %v, %v", err, reply.Err)
			}
			survivor.Kill()
			removed.Kill()
			survivor.Start()
			write(t, leader(t, []*seat{survivor}), "key", "value")
		})
	}
}

// TestFailedSyncOfAChange fails the sync of the commit index, which follows that of the entry. The caller gets no success.
func TestFailedSyncOfAChange(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var failing atomic.Pointer[seat]
		var syncs atomic.Int64
		_, all := seatsOn(t, 2, nil, func(s *seat) vfs.FS {
			return errorfs.Wrap(s.Disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileSyncData && strings.HasPrefix(op.Path, "log/") && failing.Load() == s && syncs.Add(1) > 1 {
					time.Sleep(testTick / 2) // the change is applied meanwhile
					return syscall.EIO
				}
				return nil
			}))
		})
		survivor := leader(t, all)
		write(t, survivor, "key", "value")
		failing.Store(survivor)
		if _, err := survivor.ChangeMembers(t.Context(), remove(others(all, survivor)[0].ID.Member)); !errors.Is(err, node.ErrStopped) {
			t.Errorf("got %v, want %v", err, node.ErrStopped)
		}
	})
}

// A removal that a leader has decided by itself never reaches the next leader, and never hits a connected member.
func TestLeadersOwnChangeIsNotForwarded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		network, all := seats(t, 5, nil)
		first := leader(t, all)
		time.Sleep(6 * time.Second)
		rest := others(all, first)
		if _, err := first.ChangeMembersAsLeader(t.Context(), remove(rest[0].ID.Member)); err == nil || !strings.Contains(err.Error(), "connected again") {
			t.Errorf("the removal of a connected member: %v", err)
		}
		network.Cut(rest[0].ID.Member)
		// rest[1] stands for a leader that was deposed after its decision.
		if _, err := rest[1].ChangeMembersAsLeader(t.Context(), remove(rest[0].ID.Member)); !errors.Is(err, node.ErrNotLeader) {
			t.Errorf("the removal by a member that does not lead: %v", err)
		}
		if n := len(first.Replica.Machine().Members()); n != 5 {
			t.Errorf("%d members are left", n)
		}
	})
}
