package replica

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
)

// A follower that learns that its leader's process has ended does not wait for the election timeout. It forgets the
// leader, so that it may vote, and asks for pre-votes. It may be wrong: then the others still hear the leader and
// ignore it. docs/dev/design/0013-failover.md gives the reasons.
//
// All followers do this at about the same time, and would split the votes. But their requests tell how long their logs
// are, so each can rank itself among the others. It delays the pre-votes that it receives by a time that grows with its
// rank. So the first in rank asks for real votes first, and the next one does if that fails. Followers whose
// election timeouts end at the same moment rank themselves in the same way.
//
// raft sees only ForgetLeader, Campaign and messages that come late. So nothing here can make an election unsafe (R5).

// failover is the state of an election that began because the leader is gone.
type failover struct {
	leader     ident.MemberID // 0 after an election timeout, because the status then shows no leader
	leaderTerm uint64
	ticksLeft  int // until raft's own timer is left alone with the election
	priority   func(ident.MemberID) int

	// The current attempt. There is another one after a split vote, or if the candidate is gone too.
	term     uint64 // the term in which it began
	own      claim
	rivals   map[uint64]claim // of the other voters that have asked for pre-votes
	held     []heldVote
	rejected map[uint64]bool // voters that have refused this member their real vote
}

// claim is what ranks a member that asks for pre-votes.
type claim struct {
	lastTerm, lastIndex uint64
	priority            int
	id                  uint64
}

// beats reports whether c ranks before o. The log decides first, because a member refuses its vote to a shorter one.
func (c claim) beats(o claim) bool {
	return cmp.Or(cmp.Compare(c.lastTerm, o.lastTerm), cmp.Compare(c.lastIndex, o.lastIndex),
		cmp.Compare(c.priority, o.priority), cmp.Compare(o.id, c.id)) > 0
}

// claimOf returns the claim of the member that has sent a MsgPreVote.
func (f *failover) claimOf(m *raftpb.Message) claim {
	return claim{m.GetLogTerm(), m.GetIndex(), f.priority(ident.MemberID(m.GetFrom())), m.GetFrom()}
}

// heldVote is a granted pre-vote that raft has not got yet.
type heldVote struct {
	message *raftpb.Message
	timed   bool // ReleaseVotes has set since
	since   time.Duration
}

// Gone reports that the process of another member seems to have ended. The caller has passed all messages of that
// process to Receive before. If the member is the leader, an election begins, and Gone returns true. Without pre-vote
// nothing happens, because a single mistaken follower would then depose the leader.
//
// priority returns the leader priority of any member. It decides between logs of the same length.
func (r *Replica) Gone(id ident.MemberID, priority func(ident.MemberID) int) bool {
	if !r.preVote || id == r.id || id == 0 {
		return false
	}
	if slices.Contains(r.voters, uint64(id)) {
		r.gone[uint64(id)] = true
	}
	s := r.raw.BasicStatus()
	switch {
	case s.Lead == uint64(id):
		// Members that have not noticed the loss vote only after the election timeout, so go on asking for longer than that.
		r.failover = &failover{leader: id, leaderTerm: s.GetTerm(), ticksLeft: r.abstention.election * 3 / 2, priority: priority}
		_ = r.raw.ForgetLeader() // the error only concerns leader leases, which are not used
	case r.failover != nil && s.Lead == raft.None && s.GetVote() == uint64(id) && s.GetTerm() > r.failover.term:
		// The candidate for which this member has voted is gone too.
	default:
		return false
	}
	r.beginAttempt(s.GetTerm())
	return true
}

// timedOut turns the election that raft's timer has just begun into a failover. Otherwise a split vote would cost
// another election timeout. before is the status from before that tick.
func (r *Replica) timedOut(before raft.BasicStatus) {
	if slices.Contains(r.voters, before.Lead) {
		r.gone[before.Lead] = true
	}
	r.failover = &failover{leaderTerm: before.GetTerm(), ticksLeft: r.abstention.election, priority: func(ident.MemberID) int { return 0 }}
	r.beginAttempt(before.GetTerm())
}

// beginAttempt begins an attempt of the failover in the current term.
func (r *Replica) beginAttempt(term uint64) {
	f := r.failover
	f.term, f.own, f.held = term, claim{}, nil
	f.rivals, f.rejected = map[uint64]claim{}, map[uint64]bool{}
	r.askForPreVotes()
}

// attempting reports whether a failover is under way in which this member knows of no candidate yet.
func (r *Replica) attempting() bool {
	if r.failover == nil {
		return false
	}
	s := r.raw.BasicStatus()
	return s.Lead == raft.None && s.GetTerm() == r.failover.term
}

// askForPreVotes asks all voters, maybe again. They ignore the request as long as they believe in the leader.
func (r *Replica) askForPreVotes() {
	if r.attempting() && slices.Contains(r.voters, uint64(r.id)) {
		_ = r.Campaign() // raft returns no error for it
	}
}

// failoverTick handles a tick during a fast election after the loss of the leader. It repeats the request for
// pre-votes. When the time is up, it gives raft the pre-votes that were held back and leaves the election to
// raft's own timer.
func (r *Replica) failoverTick() {
	f := r.failover
	if f == nil {
		return
	}
	if f.ticksLeft--; f.ticksLeft > 0 {
		r.askForPreVotes()
		return
	}
	r.failover = nil
	for _, v := range f.held {
		_ = r.raw.Step(v.message) // an error means that the sender is no member any more
	}
}

// holdsVote sees each message before raft during a fast election, and reports whether it keeps m back. It
// keeps granted pre-votes, so that members with better logs can campaign first and the vote is not split.
// From other members' requests it learns who these rivals are.
func (r *Replica) holdsVote(m *raftpb.Message) bool {
	f, from := r.failover, m.GetFrom()
	if f == nil || !slices.Contains(r.voters, from) {
		return false
	}
	switch t := m.GetType(); {
	case t == raftpb.MsgVoteResp && m.GetReject():
		r.countRejection(m)
	case m.GetTerm() != f.term+1 || !r.attempting():
	case t == raftpb.MsgPreVote:
		_, known := f.rivals[from]
		f.rivals[from] = f.claimOf(m)
		if !known {
			r.askForPreVotes() // it may have noticed later than this member, and ignored the first request
		}
	case t == raftpb.MsgPreVoteResp && !m.GetReject():
		if !slices.ContainsFunc(f.held, func(v heldVote) bool { return v.message.GetFrom() == from }) {
			f.held = append(f.held, heldVote{message: m})
		}
		return true
	}
	return false
}

// countRejection begins another attempt if this member is a candidate and cannot win any more. raft would wait for the
// votes of the members that are gone, until the election timeout.
func (r *Replica) countRejection(m *raftpb.Message) {
	f, s := r.failover, r.raw.BasicStatus()
	if s.RaftState != raft.StateCandidate || m.GetTerm() != s.GetTerm() {
		return
	}
	f.rejected[m.GetFrom()] = true
	possible := 0
	for _, id := range r.voters {
		if !r.gone[id] && !f.rejected[id] {
			possible++
		}
	}
	if possible <= len(r.voters)/2 {
		r.beginAttempt(s.GetTerm())
	}
}

// ReleaseVotes gives raft the granted pre-votes that were held back so that better candidates could campaign
// first, once their delay has passed. It returns when it must be called again, or 0 if none is held. Call it
// also after each series of Receive. now is a monotonic time, and tick the time between two calls of Tick.
func (r *Replica) ReleaseVotes(now, tick time.Duration) (again time.Duration) {
	f := r.failover
	if f == nil || len(f.held) == 0 {
		return 0
	}
	delay := r.voteDelay(tick)
	rest := f.held[:0]
	for _, v := range f.held {
		if !v.timed {
			v.timed, v.since = true, now
		}
		if now < v.since+delay {
			rest = append(rest, v)
			continue
		}
		_ = r.raw.Step(v.message) // an error means that the sender is no member any more
	}
	if f.held = rest; len(rest) == 0 {
		return 0
	}
	return rest[0].since + delay
}

// voteDelay returns how long this member holds back a granted pre-vote, so that candidates campaign one after
// another: half a tick for each rival with a better log or priority, and a fifth of a tick if a voter that
// may be alive has not asked for pre-votes yet.
func (r *Replica) voteDelay(tick time.Duration) time.Duration {
	f := r.failover
	var ranked, unheard time.Duration
	for _, id := range r.voters {
		rival, asked := f.rivals[id]
		switch {
		case id == uint64(r.id) || r.gone[id]:
		case !asked:
			unheard = tick / 5
		case rival.beats(f.own):
			ranked += tick / 2
		}
	}
	return ranked + unheard
}

// refreshFailover ends the fast election once a leader is known. Until the term
// changes, it sets State.Suspected to the leader that seems to be gone.
func (r *Replica) refreshFailover(s raft.BasicStatus) {
	r.state.Suspected = 0
	switch f := r.failover; {
	case f == nil:
	case s.Lead != raft.None:
		r.failover = nil
	case s.GetTerm() == f.leaderTerm:
		r.state.Suspected = f.leader
	}
}
