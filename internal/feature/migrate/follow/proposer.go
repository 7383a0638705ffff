package follow

import (
	"cmp"
	"context"
	"errors"

	"holdfast/internal/cluster/node"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// CallFollow is the peer call that asks the leader about a migration. A space and a method follow the name.
const CallFollow = "follow"

// Attach sets the member on which f runs, and serves the calls of other members. Call it before Run.
func (f *Follower) Attach(n *node.Node) {
	f.Node = proposer{n}
	n.Peers.HandleCall(CallFollow, f.answer)
}

// proposer adds the commands and peer calls of a migration to a node.
type proposer struct{ *node.Node }

// stateReader is a member whose migration state can be awaited.
type stateReader interface {
	Following() *machine.Following
	AwaitState(ctx context.Context, met func() bool) error
}

// awaitFollowing returns the migration state as soon as it meets a condition. The error is that of ctx, or
// node.ErrStopped.
func awaitFollowing(ctx context.Context, n stateReader, met func(*machine.Following) bool) (*machine.Following, error) {
	var now *machine.Following
	err := n.AwaitState(ctx, func() bool {
		now = n.Following()
		return met(now)
	})
	if err != nil {
		return nil, err
	}
	return now, nil
}

// AskLeader calls a method of the leader's Follower, which may be this member's.
func (n proposer) AskLeader(ctx context.Context, method string, request []byte) ([]byte, error) {
	method = CallFollow + " " + method
	if _, leading := n.ClusterTime(); leading {
		return n.Peers.Call(ctx, n.MemberID(), method, request)
	}
	leader := n.Status().Leader
	if leader == 0 || leader == n.MemberID() {
		return nil, errors.New("there is no leader at the moment: try again")
	}
	return n.Transport.Call(ctx, leader, method, request)
}

// Replay proposes a revision of the source, and does not wait for the one before. Revisions reach the log in the order
// of the calls as long as this member leads. If one of them is lost, the machine refuses those after it with
// machine.ErrGap, and the caller continues from the revision of the store. decided is called once, with what Propose
// would have returned, possibly before Replay returns. It must not block.
func (n proposer) Replay(r *command.Replay, decided func(machine.Reply, error)) {
	if err := canFollow(n); err != nil {
		decided(machine.Reply{}, err)
		return
	}
	if bytes := r.Growth(); bytes > 0 {
		if err := n.CheckSpace(bytes); err != nil {
			decided(machine.Reply{}, err)
			return
		}
	}
	n.ProposeAsync(resultFunc(decided), forSource(command.KindReplay, r.By, command.AppendReplay(nil, r)))
}

// forSource returns a command that replays a change of the source. by, which may be nil, has asked for it.
func forSource(k command.Kind, by *command.Caller, payload []byte) command.Command {
	c := command.Command{Kind: k, AuthRevision: command.ByMember, Caller: by, Payload: payload}
	if by != nil {
		c.User = by.User
	}
	return c
}

// resultFunc is a node.Caller that is never canceled.
type resultFunc func(machine.Reply, error)

func (d resultFunc) OnResult(reply machine.Reply, err error, _ bool) { d(reply, err) }
func (d resultFunc) Canceled() bool                                  { return false }

// ProposeMetadata proposes leases, users or a compaction of the source. The error is a refusal of the
// machine, or one of Propose.
func (n proposer) ProposeMetadata(ctx context.Context, b *command.SourceMetadata) error {
	return proposeFollow(ctx, n, command.KindSourceMetadata, command.AppendSourceMetadata(nil, b))
}

// Follow proposes a change of the migration state. The error is a refusal of the machine, or one of Propose.
func (n proposer) Follow(ctx context.Context, f *command.Follow) error {
	return proposeFollow(ctx, n, command.KindFollow, command.AppendFollow(nil, f))
}

// proposeFollow proposes a migration command and waits for it. A refusal by the state machine is returned as the error.
func proposeFollow(ctx context.Context, n proposer, k command.Kind, payload []byte) error {
	if err := canFollow(n); err != nil {
		return err
	}
	reply, err := n.Propose(ctx, forSource(k, command.CallerIn(ctx), payload))
	return cmp.Or(err, reply.Err)
}

// canFollow returns node.ErrOldMachine if the cluster's machine version, which fixes the set of commands in its log, is
// too old for the commands of this file. Such a command would stop every member.
func canFollow(n proposer) error {
	if current := n.Applied().MachineVersion; current < machine.FollowVersion {
		return node.NeedsVersion(machine.FollowVersion, current)
	}
	return nil
}
