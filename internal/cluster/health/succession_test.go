package health

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

// leading is member 1 of a modelled cluster of three as its leader.
type leading struct {
	*cluster
	*Succession
	Leadership
}

func newLeading(t *testing.T) *leading {
	c := newCluster(3, time.Second)
	l := &leading{c, NewSuccession(c.members[0].Monitor, time.Second, zap.NewNop()),
		Leadership{State: replica.State{Role: raft.StateLeader, Term: 1, Leader: 1, Appended: 10, Commit: 10}}}
	for _, id := range []ident.MemberID{2, 3} {
		l.Voters = append(l.Voters, Voter{Follower: replica.Follower{ID: id, Match: 10, State: replica.Replicating, Active: true}, Connected: true})
	}
	if h, _ := l.next(t, 3*time.Second); h.To != 0 {
		t.Fatalf("without a fault: %+v", h)
	}
	return l
}

// next returns the first handover within d, and how long it took.
func (l *leading) next(t *testing.T, d time.Duration) (Handover, time.Duration) {
	for passed := testTick; passed <= d; passed += testTick {
		l.run(t, testTick)
		if h, ok := l.Decide(l.now, l.Leadership); ok {
			return h, passed
		}
	}
	return Handover{}, d
}

// TestCauses checks to which voter a leader hands over, and why.
func TestCauses(t *testing.T) {
	for name, x := range map[string]struct {
		change func(l *leading)
		to     ident.MemberID
		cause  Cause
	}{
		"a priority":                 {func(l *leading) { l.Voters[1].Priority = 1 }, 3, Outranked},
		"a priority during a change": {func(l *leading) { l.Voters[1].Priority, l.Changing = 1, true }, 0, 0},
		"a priority with an alarm":   {func(l *leading) { l.Voters[1].Priority, l.Voters[1].Alarm = 1, true }, 0, 0},
		"a priority without a link":  {func(l *leading) { l.sever(1, 2); l.run(t, time.Second); l.Voters[1].Priority = 1 }, 0, 0},
		"an untrusted state":         {func(l *leading) { l.Accused, l.Voters[0].Corrupt = true, true }, 3, Untrusted},
		"a slow log":                 {func(l *leading) { l.members[0].logStalls, l.Voters[0].Match = true, 9 }, 3, SlowLog},
		"a slow log everywhere":      {func(l *leading) { l.members[0].logStalls, l.Appended = true, 11 }, 0, 0},
		"a slow log in a majority": {func(l *leading) {
			l.members[0].logStalls, l.Voters[0].Match, l.Commit = true, 9, 9
		}, 0, 0},
		"a priority without commits":   {func(l *leading) { l.Voters[1].Priority, l.Commit = 1, 9 }, 0, 0},
		"an applier without commits":   {func(l *leading) { l.members[0].applierStalls, l.Commit = true, 9 }, 0, 0},
		"a lost voter without commits": {func(l *leading) { l.sever(0, 1); l.Commit = 9 }, 3, LostVoter},
		"an applier, during a change": {func(l *leading) {
			l.members[0].applierStalls, l.members[1].applierStalls, l.Changing = true, true, true
		}, 3, StalledApplier},
		"a voter that another reaches": {func(l *leading) { l.sever(0, 1) }, 3, LostVoter},
		"a voter that nobody reaches":  {func(l *leading) { l.members[1].frozen = true }, 0, 0},
	} {
		l := newLeading(t)
		x.change(l)
		if h, _ := l.next(t, 2*time.Second); h.To != x.to || h.Cause != x.cause {
			t.Errorf("%s: %+v", name, h)
		}
	}
}

// TestDamping checks that handovers which fail, and each stop writes for an election timeout, become rare.
func TestDamping(t *testing.T) {
	l := newLeading(t)
	l.members[0].logStalls, l.Voters[1].Corrupt = true, true
	for _, want := range []time.Duration{time.Second, 4 * time.Second, 16 * time.Second} {
		if h, took := l.next(t, time.Minute); h.To != 2 || took.Round(time.Second) != want {
			t.Errorf("%+v after %v, want %v", h, took, want)
		}
	}
}

// Distance decides only between fit voters of equal priority, and starts no handover.
func TestNearerSuccessor(t *testing.T) {
	const ms = time.Millisecond
	for name, x := range map[string]struct {
		change func(far, near *Voter)
		want   ident.MemberID
	}{
		"equal voters":        {func(_, _ *Voter) {}, 3},
		"a slightly long log": {func(far, _ *Voter) { far.Match++ }, 3},
		"another zone":        {func(far, _ *Voter) { far.RoundTrip = 4 * ms }, 2},
		"an unknown distance": {func(_, near *Voter) { near.RoundTrip = 0 }, 2},
		"a lower priority":    {func(_, near *Voter) { near.Priority = -1 }, 2},
		"a lag":               {func(_, near *Voter) { near.Match-- }, 2},
	} {
		l := newLeading(t)
		l.Voters[0].RoundTrip, l.Voters[1].RoundTrip = 70*ms, ms
		x.change(&l.Voters[0], &l.Voters[1])
		if h, _ := l.next(t, 5*time.Second); h.To != 0 {
			t.Errorf("%s: a handover: %+v", name, h)
		}
		if got, _ := l.Best(l.Leadership, func(Voter) bool { return true }); got != x.want {
			t.Errorf("%s: the successor is %v", name, got)
		}
	}
}
