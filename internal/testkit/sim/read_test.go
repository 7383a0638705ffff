package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/sim/check"
)

// TestFollowerReads reads at followers when a leader's commit index lacks an acknowledged write. The checkers find a
// stale answer (I7).
func TestFollowerReads(t *testing.T) {
	tell(t, []corner{
		{title: "the new leader does not know of the last commit", tell: func(s *story) {
			for range 3 {
				readDuringElection(s)
			}
		}},
		{title: "the old leader and one of five do not know of the new leader", members: 5, tell: func(s *story) {
			old := s.settled()
			readBesideOldLeader(s, old, s.others(old)[0])
		}},
		{title: "the old leader and an observer do not know of the new leader", members: 4, tell: func(s *story) {
			observer := s.hosts[3]
			s.giveRoles(s.hosts[:3], s.hosts[3:])
			readBesideOldLeader(s, s.settled(), observer)
		}},
		{title: "all members read while the votes move", members: 5, tell: func(s *story) {
			s.load.start(5, 0, 0)
			h := s.hosts
			for _, voters := range [][]*host{h[:3], h[2:], h[:1], h[1:3]} {
				s.giveRoles(voters, without(h, voters...))
			}
		}},
		{title: "the old leader has not left the joint configuration", members: 5, tell: readInJointConfiguration},
	})
}

// readInJointConfiguration lets three voters become five. The leader's log hangs before the end of the joint
// configuration, so only the others leave it. Three of them then elect a leader. The old leader and the reader are
// still a majority of the outgoing voters.
func readInJointConfiguration(s *story) {
	voters, observers := s.hosts[:3], s.hosts[3:]
	s.giveRoles(voters, observers)
	old := s.settled()
	reader, others := without(voters, old)[0], s.others(old)
	s.written(reader, "a", "old")
	s.Sleep(time.Second) // only an observer that keeps up gets a vote
	isJoint := func(h *host) bool {
		return len(h.life.handler().Replica.Machine().ConfState().GetVotersOutgoing()) > 0
	}

	// raft proposes the end of the joint configuration when the leader has applied its beginning.
	old.stall(true)
	l, change := reader.life, &holdfastpb.ChangeRequest{Steps: roleSteps(old, s.hosts, nil)}
	l.work(func(ctx context.Context) {
		_, _ = holdfastpb.NewClusterClient(l.conn()).Change(ctx, change) // the configurations show the result
	})
	s.must("the followers enter the joint configuration", time.Second, func() bool {
		return !slices.ContainsFunc(others, func(h *host) bool { return !isJoint(h) })
	})
	old.disk.change(diskFault{hangs: true})
	old.stall(false)
	s.must("only the followers leave it", time.Second, func() bool {
		return isJoint(old) && !slices.ContainsFunc(others, isJoint)
	})
	readAfterElection(s, old, reader, func() { old.disk.change(diskFault{}) })
}

// readBesideOldLeader reads at a member that reaches only its old leader, after the others have written without both.
func readBesideOldLeader(s *story, old, reader *host) {
	s.written(reader, "a", "old")
	readAfterElection(s, old, reader, func() {})
}

// readAfterElection is readBesideOldLeader after the first write. heal ends the story's own faults.
func readAfterElection(s *story, old, reader *host, heal func()) {
	majority := without(s.hosts, old, reader)
	// Neither of the two notices that time passes, so they stay in their term.
	old.pause(true)
	reader.pause(true)
	s.separate(majority, []*host{old, reader})
	s.must("another leads", 10*time.Second, func() bool {
		return slices.ContainsFunc(majority, func(h *host) bool { return h.seen.leads })
	})
	s.written(majority[0], "a", "new")
	old.resume()
	reader.resume()
	told, _ := s.begin(reader, get("a"))
	s.Sleep(500 * time.Millisecond)
	heal()
	s.restoreLinks()
	s.must("the read ends", 2*clientTimeout, func() bool { return *told })
}

// readDuringElection lets the leader acknowledge a write and die before the followers learn that it is committed. Their
// reads wait for the next leader, and reach it before its first commit.
func readDuringElection(s *story) {
	old := s.settled()
	followers := s.others(old)
	last := old.life.handler().Replica.Log().LastIndex()
	for _, h := range followers {
		h.disk.change(diskFault{hangs: true})
	}
	told, write := s.begin(old, put("a", s.load.value()))
	s.must("the entry is sent", time.Second, func() bool { return old.life.handler().Replica.Log().LastIndex() > last })
	s.Sleep(50 * time.Millisecond)
	for _, h := range followers {
		s.net.cutLink(old, h, false)
		h.disk.change(diskFault{slow: 20 * time.Millisecond})
	}
	s.must("the write is acknowledged", time.Second, func() bool { return *told && write.Outcome == check.Done })
	old.crash(false, "killed")
	s.restoreLinks()
	first, a := s.begin(followers[0], get("a"))
	second, b := s.begin(followers[1], get("a"))
	s.must("both reads are answered", clientTimeout, func() bool { return *first && *second && a.Outcome == check.Done && b.Outcome == check.Done })
	for _, h := range followers {
		h.disk.change(diskFault{})
	}
	s.begun(old)
}
