package sim

import (
	"slices"
	"testing"
	"time"

	"holdfast/internal/config"
	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/sim/check"
)

// quickly is the longest time, in the world's, from the end of a leader's process to the next
// answer. No election by the timeout is that fast.
const quickly = 400 * time.Millisecond

// TestFailover ends the processes of leaders, and makes living leaders look as if they had ended.
func TestFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	kills := func(s *story) {
		s.load.start(2, 2, 1)
		for range 4 {
			s.failsOver(s.settled())
		}
	}
	tell(t, []corner{
		{title: "the leader of three is killed", tell: kills},
		{title: "the leader of five is killed", members: 5, tell: kills},
		{title: "the followers notice one after another", members: 5, tell: func(s *story) {
			for round := range 4 {
				old := s.settled()
				for i, h := range s.others(old) {
					h.noticesAfter = time.Duration((i+round)%4) * 45 * time.Millisecond
				}
				s.failsOver(old)
			}
		}},
		{title: "the follower with the longest log is elected", members: 5, tell: func(s *story) {
			for i := range 4 {
				old := s.settled()
				longest := s.lengthen(old, i)
				s.failsOver(old)
				if l := s.leader(); l != longest {
					s.wrong("%s leads, but %s had the longest log", l.name, longest.name)
				}
			}
		}},
		{title: "the follower with the longest log dies during the election", members: 5, tell: func(s *story) {
			for i, after := range []time.Duration{0, 2, 4, 6, 8, 10} {
				old := s.settled()
				longest := s.lengthen(old, i%4)
				old.crash(false, "killed")
				s.Sleep(after * time.Millisecond)
				longest.crash(false, "killed")
				s.answersWithin(quickly, slices.DeleteFunc(s.others(old), func(h *host) bool { return h == longest }))
				s.begun(old)
				s.begun(longest)
			}
		}},
		{title: "a learner follows the new leader", tell: func(s *story) {
			o := &operator{w: s.World, source: s.source("operator")}
			o.addLearner(o.stop)
			if !s.must("the learner serves", 30*time.Second, func() bool { return o.fresh.life.serves() }) {
				return
			}
			old, term := s.settled(), s.term()
			old.crash(false, "killed")
			s.answersWithin(quickly, s.others(old)[:2])
			s.must("the learner knows the leader", quickly, func() bool { return o.fresh.life.handler().Status().Leader == s.leader().id })
			s.begun(old)
			s.mustBeAt(term + 1)
		}},
		{title: "a leader that is back within milliseconds causes one election", tell: func(s *story) {
			for _, after := range []time.Duration{0, 1, 3, 10, 30} {
				old, term := s.settled(), s.term()
				old.crash(false, "killed")
				s.Sleep(after * time.Millisecond)
				s.begun(old)
				s.Sleep(3 * time.Second)
				s.mustBeAt(term + 1)
			}
		}},
		{title: "only the timeout finds a leader without power", tell: func(s *story) { s.waitsForTimeout(true) }},
		{title: "only the timeout counts without pre-vote", options: Options{Tune: func(c *config.Config) { c.PreVote = false }},
			tell: func(s *story) { s.waitsForTimeout(false) }},
		{title: "a follower that never notices votes after the timeout", tell: func(s *story) {
			for i := range 4 {
				old := s.settled()
				s.others(old)[i%2].noticesAfter = time.Hour // as behind a firewall that drops packets
				old.crash(false, "killed")
				s.answersWithin(2*time.Second+quickly, s.others(old))
				s.begun(old)
			}
		}},
		{title: "a mistaken follower disturbs nobody", tell: func(s *story) {
			s.load.start(2, 2, 1)
			for _, lasts := range []time.Duration{20 * time.Millisecond, 600 * time.Millisecond, 3 * time.Second} {
				l, term := s.settled(), s.term()
				mistaken, other := s.others(l)[0], s.others(l)[1]
				s.net.reject(l, mistaken)
				s.Sleep(20 * time.Millisecond)
				if shown := mistaken.life.handler().Status().Leader; shown != l.id {
					s.wrong("the follower shows the leader %v at once, and would refuse clients that require one", shown)
				}
				s.answersWithin(quickly, []*host{l, other})
				s.Sleep(lasts)
				s.restoreLinks()
				s.Sleep(time.Second)
				if lasts > time.Second { // the leader has handed over to the member that reaches both
					if term++; s.leader() != other {
						s.wrong("the third member does not lead: %s", s.describeHosts())
					}
				}
				s.mustBeAt(term)
			}
		}},
		{title: "a living leader behind a firewall answers nothing stale", tell: func(s *story) {
			s.load.start(2, 3, 1)
			for range 3 {
				old := s.settled()
				lease := s.done(old, check.Operation{Grant: &check.Grant{ID: ident.LeaseID(7000 + s.asks), TTL: 60}}).Grant.ID
				for _, h := range s.others(old) {
					s.net.reject(old, h)
				}
				s.answersWithin(quickly, s.others(old))
				s.done(s.others(old)[0], check.Operation{Revoke: &check.Revoke{ID: lease}})
				if !old.seen.leads {
					s.wrong("the old leader has stepped down already, so the story shows nothing")
				}
				read, _ := s.begin(old, get("after"))
				renewed, _ := s.begin(old, check.Operation{KeepAlive: &check.KeepAlive{ID: lease}})
				left, _ := s.begin(old, check.Operation{Remaining: &check.Remaining{ID: lease}})
				if s.Until(time.Second, func() bool { return *read || *renewed || *left }) {
					s.wrong("the old leader has answered: read %v, keep-alive %v, time to live %v", *read, *renewed, *left)
				}
				s.restoreLinks()
			}
		}},
	})
}

// settled waits until all members follow one leader and are level with it, and returns it. From
// then on they notice within milliseconds if a process ends.
func (s *story) settled() *host {
	s.must("all follow one leader", 20*time.Second, func() bool {
		l := s.leader()
		return l != nil && s.allServe() && !slices.ContainsFunc(s.present(), func(h *host) bool { return h.life.handler().Status().Leader != l.id })
	})
	commit := s.led().seen.applied.Commit
	s.must("all have caught up", 20*time.Second, func() bool {
		return !slices.ContainsFunc(s.present(), func(h *host) bool { return h.seen.applied.Position.Index < commit })
	})
	s.Sleep(300 * time.Millisecond)
	for _, h := range s.hosts {
		h.noticesAfter = 1
	}
	return s.led()
}

// term returns the highest term of any member.
func (s *story) term() (term ident.Term) {
	for _, h := range s.hosts {
		term = max(term, h.seen.applied.Term)
	}
	return term
}

func (s *story) mustBeAt(term ident.Term) {
	if s.term() != term {
		s.wrong("the term is %d instead of %d: %s", s.term(), term, s.describeHosts())
	}
}

// answersWithin sends a write and a read to each host, and records a problem unless all succeed in time.
func (s *story) answersWithin(d time.Duration, hosts []*host) {
	var told []*bool
	var asked []*check.Operation
	for _, h := range hosts {
		for _, op := range []check.Operation{put("after", s.load.value()), get("after")} {
			done, op := s.begin(h, op)
			told, asked = append(told, done), append(asked, op)
		}
	}
	if !s.must("writes and reads are answered", d, func() bool { return !slices.ContainsFunc(told, func(b *bool) bool { return !*b }) }) {
		return
	}
	for _, op := range asked {
		if op.Outcome != check.Done {
			s.wrong("%v: %s", op, op.Error)
		}
	}
}

// failsOver kills the leader and starts it again. Requests that the followers have sent to the dead
// process must be answered quickly, after a single election.
func (s *story) failsOver(old *host) {
	term := s.term()
	old.crash(false, "killed")
	s.answersWithin(quickly, s.others(old))
	s.begun(old)
	s.mustBeAt(term + 1)
}

// lengthen gives the follower i of a leader an entry that the others lack, and returns it.
func (s *story) lengthen(leader *host, i int) *host {
	longest := s.others(leader)[i]
	for _, h := range s.others(leader) {
		if h != longest {
			s.net.cutLink(leader, h, false)
		}
	}
	s.begin(leader, put("longest", s.load.value()))
	s.Sleep(100 * time.Millisecond)
	s.net.reset(leader) // loses what the cuts hold back
	s.restoreLinks()
	return longest
}

// waitsForTimeout ends the leader and checks that the next one is elected by the timeout.
func (s *story) waitsForTimeout(powerCut bool) {
	old, term := s.settled(), s.term()
	old.crash(powerCut, "ended")
	s.Sleep(700 * time.Millisecond)
	s.mustBeAt(term)
	s.led()
	s.begun(old)
}
