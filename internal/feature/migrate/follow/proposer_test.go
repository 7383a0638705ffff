package follow

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// TestReplayAcrossLeaders repeats many revisions without waiting for each, over a change of the leader. All members
// see the state of the following, and none has another state of the keys.
func TestReplayAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all := nodetest.StartCluster(t, 3, nil)
		first := nodetest.Leader(t, all)
		raise := command.VersionRaise{Version: machine.FollowVersion}
		reply, err := first.Propose(t.Context(), command.Command{Kind: command.KindVersionRaise, AuthRevision: command.ByMember, Payload: command.AppendVersionRaise(nil, &raise)})
		nodetest.Check(t, errors.Join(err, reply.Err))
		nodetest.Check(t, (proposer{first.Node}).Follow(t.Context(), &command.Follow{Op: command.FollowBegin, Source: 7, Revision: 1, Fence: 9}))
		epoch := first.Following().Epoch
		nodetest.Check(t, (proposer{first.Node}).ProposeMetadata(t.Context(), &command.SourceMetadata{Epoch: epoch, Leases: []command.LeaseGrant{{ID: 1, TTL: 5}}}))

		// replay proposes everything up to a revision, and returns when all is decided.
		replay := func(s *nodetest.Member, to ident.Revision) {
			from := s.Applied().Revision + 1
			outcomes := make(chan error, to)
			for r := from; r <= to; r++ {
				(proposer{s.Node}).Replay(&command.Replay{Epoch: epoch, Revision: r, Changes: []command.Change{
					{Key: fmt.Appendf(nil, "%d", r), Lease: 1, Create: r, Version: 1}}}, func(reply machine.Reply, err error) { outcomes <- errors.Join(err, reply.Err) })
			}
			for r := from; r <= to; r++ {
				nodetest.Check(t, <-outcomes)
			}
		}
		replay(first, 500)
		if reply, err := first.Propose(t.Context(), nodetest.Put("k", "v")); err != nil || reply.Err != machine.ErrFollowing {
			t.Errorf("a client's put: %+v, %v", reply, err)
		}
		nodetest.Check(t, first.Stop())
		second := nodetest.Leader(t, all)
		nodetest.Check(t, second.ReadIndex(t.Context()))
		replay(second, 1000)

		// Every member learns of the cut-over without asking again and again.
		waits := make(chan error, 2)
		for _, s := range nodetest.Others(all, first) {
			go func() {
				f, err := awaitFollowing(context.Background(), s, func(f *machine.Following) bool {
					return f.State == machine.TookOver
				})
				if err == nil && f.Final != 1000 {
					err = fmt.Errorf("the final revision is %d", f.Final)
				}
				waits <- err
			}()
		}
		nodetest.Check(t, (proposer{second.Node}).Follow(t.Context(), &command.Follow{Op: command.OpenAttempt, Epoch: epoch, Attempt: 1}))
		if err := (proposer{second.Node}).Follow(t.Context(), &command.Follow{Op: command.CutOver, Epoch: epoch, Attempt: 1, Revision: 999}); err != machine.ErrNotFinal {
			t.Errorf("a cut-over at another revision: %v", err)
		}
		nodetest.Check(t, (proposer{second.Node}).Follow(t.Context(), &command.Follow{Op: command.CutOver, Epoch: epoch, Attempt: 1, Revision: 1000}))
		nodetest.Check(t, errors.Join(<-waits, <-waits))
		nodetest.Write(t, second, "k", "v")
		if _, err := awaitFollowing(canceled(t), second, func(*machine.Following) bool {
			return false
		}); !errors.Is(err, context.Canceled) {
			t.Errorf("a caller that left: %v", err)
		}
	})
}

func canceled(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// TestReplayNeedsSpace checks that without space a revision is refused if it makes the store grow, and
// that nothing is proposed that the machine does not know.
func TestReplayNeedsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all := nodetest.StartCluster(t, 1, func(c *node.Config) { c.Settings.QuotaBackendBytes = 1000 })
		r := nodetest.Leader(t, all)
		outcome := func(c command.Change) error {
			decided := make(chan error, 1)
			(proposer{r.Node}).Replay(&command.Replay{Revision: 2, Changes: []command.Change{c}}, func(reply machine.Reply, err error) { decided <- errors.Join(err, reply.Err) })
			return <-decided
		}
		large, deletion := command.Change{Key: []byte("k"), Value: make([]byte, 2000), Create: 2, Version: 1}, command.Change{Key: []byte("k")}
		if err := outcome(deletion); !errors.Is(err, node.ErrOldMachine) {
			t.Errorf("in the first version: %v", err)
		}
		if err := (proposer{r.Node}).ProposeMetadata(t.Context(), &command.SourceMetadata{}); !errors.Is(err, node.ErrOldMachine) {
			t.Errorf("in the first version: %v", err)
		}
		raise := command.VersionRaise{Version: machine.FollowVersion}
		reply, err := r.Propose(t.Context(), command.Command{Kind: command.KindVersionRaise, AuthRevision: command.ByMember, Payload: command.AppendVersionRaise(nil, &raise)})
		nodetest.Check(t, errors.Join(err, reply.Err))
		if err := outcome(large); !errors.Is(err, node.ErrNoSpace) {
			t.Errorf("a large value: %v", err)
		}
		if err := outcome(deletion); !errors.Is(err, machine.ErrEpoch) {
			t.Errorf("a deletion: %v", err)
		}
	})
}
