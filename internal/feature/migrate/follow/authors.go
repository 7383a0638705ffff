package follow

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// The changelog is the audit's record of who made each change. A ticket is a random id of one forwarded write.
// A Front is the part of a member that passes client writes on to the source, the cluster that this one follows.
// The source does not tell who has made a revision. So while the changelog records callers, a Front announces each
// write to the leader before it passes it on, and reports afterwards what it has changed. The leader replays a
// revision when no announced write can have made it, or when it knows the author. If a report is late or lost,
// the revision is replayed without an author.

// authorTimeout is how long the leader waits for the report about a write.
const authorTimeout = time.Second

// inflightWrites is a set of writes, each for at most authorTimeout. The zero value is empty.
type inflightWrites struct {
	mu     sync.Mutex
	writes map[uint64]chan struct{}
}

// begin adds the write with this ticket. It ends by itself after authorTimeout, because its report may be lost.
func (u *inflightWrites) begin(ticket uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.writes == nil {
		u.writes = map[uint64]chan struct{}{}
	}
	u.writes[ticket] = make(chan struct{})
	time.AfterFunc(authorTimeout, func() { u.end(ticket) })
}

func (u *inflightWrites) end(ticket uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if ended := u.writes[ticket]; ended != nil {
		close(ended)
		delete(u.writes, ticket)
	}
}

// await returns when the writes that are under way now have ended.
func (u *inflightWrites) await(ctx context.Context) {
	u.mu.Lock()
	all := slices.Collect(maps.Values(u.writes))
	u.mu.Unlock()
	for _, ended := range all {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// authors is what the leader knows of the writes that members pass on.
type authors struct {
	unanswered inflightWrites // their revisions are not known
	unrecorded inflightWrites // their changes of leases are not in the log yet

	mu sync.Mutex
	of map[ident.Revision]*command.Caller
}

// maxAuthors limits the authors whose revisions were not replayed yet.
const maxAuthors = 1 << 16

// take returns the author of a revision, or nil, and forgets it.
func (a *authors) take(rev ident.Revision) *command.Caller {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer delete(a.of, rev)
	return a.of[rev]
}

// add records by as the author of rev, unless rev is applied already. Without sure it does not replace a known author:
// the revocation of a lease may have made no revision.
func (a *authors) add(rev, applied ident.Revision, by *command.Caller, sure bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.of == nil || len(a.of) >= maxAuthors {
		a.of = map[ident.Revision]*command.Caller{}
	}
	if rev > applied && (sure || a.of[rev] == nil) {
		a.of[rev] = by
	}
}

// author runs on the leader, which learns by it who has made the source's revisions. A member calls it before it forwards a
// client's write, so that the replay waits, and again with Done and the result. The caller is then noted for the revision. A
// lease or a compaction, which no watch delivers, is proposed at once in the caller's name.
func (f *Follower) author(ctx context.Context, q *holdfastpb.FollowAuthorRequest) (*holdfastpb.FollowAuthorResponse, error) {
	a, done := &f.authors, new(holdfastpb.FollowAuthorResponse)
	if !q.Done {
		a.unanswered.begin(q.Ticket)
		a.unrecorded.begin(q.Ticket)
		return done, nil
	}
	defer a.unrecorded.end(q.Ticket)
	in := codec.NewReader(q.Caller)
	by := command.ReadCaller(&in)
	if in.Failed {
		return nil, errors.New("the author of a write cannot be read")
	}
	a.add(ident.Revision(q.Revision), f.Node.Applied().Revision, &by, q.Revoked == 0)
	a.unanswered.end(q.Ticket)
	change := command.SourceMetadata{Epoch: q.Epoch, Compacted: ident.Revision(q.Compacted)}
	switch {
	case q.Granted != nil:
		change.Leases = []command.LeaseGrant{{ID: ident.LeaseID(q.Granted.Id), TTL: q.Granted.Ttl}}
	case q.Revoked != 0:
		change.Ended = []ident.LeaseID{ident.LeaseID(q.Revoked)}
	case q.Compacted <= 0:
		return done, nil
	}
	if !f.awaitRevision(ctx, ident.Revision(q.Latest), authorTimeout) {
		return done, nil
	}
	return done, f.Node.ProposeMetadata(command.WithCaller(ctx, &by), &change)
}

// announce tells the leader that a client's command is about to be forwarded to the source, so that the audit can name its caller
// when the revision comes back. report must be called with the source's answer. Neither can fail the command. Without a recorded
// caller both do nothing.
func (f *Front) announce(ctx context.Context, c *command.Command) (report func(machine.Reply, error)) {
	if c.Caller == nil {
		return func(machine.Reply, error) {}
	}
	tell := func(q *holdfastpb.FollowAuthorRequest) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), authorTimeout)
		defer cancel()
		_ = f.f.Ask(ctx, "Author", q, new(holdfastpb.FollowAuthorResponse))
	}
	hadKeys := false // a revocation makes a revision only if the lease has keys, which its reply does not show
	if c.Kind == command.KindLeaseRevoke && f.awaitSourceRevision(ctx) == nil {
		revoke, _, _ := command.DecodeLeaseRevoke(c.Payload)
		if err := f.Node.Leases().Keys(revoke.ID, func([]byte) bool { hadKeys = true; return false }); err != nil {
			f.f.Logger.Warn("could not read the keys of a lease; their deletion may be recorded without an author", zap.Stringer("lease", revoke.ID), zap.Error(err))
		}
	}
	ticket := Random()
	tell(&holdfastpb.FollowAuthorRequest{Ticket: ticket})
	return func(reply machine.Reply, err error) {
		q := &holdfastpb.FollowAuthorRequest{Ticket: ticket, Done: true, Epoch: f.Node.Following().Epoch, Caller: command.AppendCaller(nil, c.Caller)}
		if err == nil {
			q.Latest = int64(reply.Revision)
			if describeWrite(q, c, reply) || hadKeys {
				q.Revision = q.Latest
			}
		}
		tell(q)
	}
}

// describeWrite adds to q what a command has changed apart from keys. It reports whether reply shows changed keys.
func describeWrite(q *holdfastpb.FollowAuthorRequest, c *command.Command, reply machine.Reply) (changed bool) {
	switch c.Kind {
	case command.KindPut:
		return true
	case command.KindDelete:
		var r pb.DeleteRangeResponse
		return proto.Unmarshal(reply.Body, &r) == nil && r.Deleted > 0
	case command.KindTxn:
		var r pb.TxnResponse
		return proto.Unmarshal(reply.Body, &r) == nil && changesKeys(&r)
	case command.KindLeaseGrant:
		if r := new(pb.LeaseGrantResponse); proto.Unmarshal(reply.Body, r) == nil {
			q.Granted = &holdfastpb.FollowLease{Id: r.ID, Ttl: r.TTL}
		}
	case command.KindLeaseRevoke:
		revoke, _, _ := command.DecodeLeaseRevoke(c.Payload)
		q.Revoked = int64(revoke.ID)
	case command.KindCompact:
		compaction, _, _ := command.DecodeCompaction(c.Payload)
		q.Compacted = int64(compaction.Revision)
	}
	return false
}

// changesKeys reports whether a transaction, or one nested in it, has put or deleted a key.
func changesKeys(t *pb.TxnResponse) bool {
	return slices.ContainsFunc(t.GetResponses(), func(r *pb.ResponseOp) bool {
		return r.GetResponsePut() != nil || r.GetResponseDeleteRange().GetDeleted() > 0 || changesKeys(r.GetResponseTxn())
	})
}
