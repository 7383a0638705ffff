package sim

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// TestLeaderPriority checks where leadership goes, and that a preferred member in trouble does not
// make it move back and forth.
func TestLeaderPriority(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	first := Options{Priorities: []int8{1}}
	// displaced lets the preferred member lead, kills it, and starts it again after trouble has begun.
	displaced := func(s *story, trouble func(preferred, leader *host)) (preferred *host) {
		preferred = s.hosts[0]
		s.comesToLead(preferred)
		preferred.crash(false, "killed")
		leader := s.led()
		s.begun(preferred)
		trouble(preferred, leader)
		return preferred
	}
	// staysAway checks that there is no election until the trouble ends, and that the member leads afterwards.
	staysAway := func(s *story, preferred *host, end func()) {
		term := s.term()
		for range 50 {
			s.written(s.led(), "a", s.load.value())
			s.Sleep(150 * time.Millisecond)
		}
		s.mustBeAt(term)
		end()
		s.comesToLead(preferred)
	}
	tell(t, []corner{
		{title: "the highest leads and a stopping leader hands over to the next", members: 5, options: Options{Priorities: []int8{0, 2, -1, 7, 0}},
			tell: func(s *story) {
				s.load.start(1, 2, 1)
				s.comesToLead(s.hosts[3])
				term := s.term()
				s.hosts[3].stop()
				s.must("the second leads", quickly, func() bool { return s.leader() == s.hosts[1] })
				s.must("the first has stopped", 5*time.Second, func() bool { return s.hosts[3].life == nil })
				s.begun(s.hosts[3])
				s.comesToLead(s.hosts[3])
				s.Sleep(2 * time.Second)
				s.mustBeAt(term + 2)
			}},
		{title: "the lowest loses ties and gives back what is moved to it", options: Options{Priorities: []int8{0, 0, -1}}, tell: func(s *story) {
			small := s.hosts[2]
			for range 3 {
				s.must("another leads", 30*time.Second, func() bool { return s.leader() != nil && s.leader() != small })
				s.failsOver(s.settled())
				if s.leader() == small {
					s.wrong("the member with the lowest priority has won against a log of the same length")
				}
			}
			s.handTo(small)
			s.must("another leads again", 3*time.Second, func() bool { return s.leader() != nil && s.leader() != small })
		}},
		{title: "a preferred member that keeps crashing leads a few times only", options: first, tell: func(s *story) {
			preferred, led := s.hosts[0], 0
			for range 7 {
				s.Sleep(6 * time.Second)
				if s.leader() == preferred {
					led++
				}
				preferred.crash(false, "killed")
				s.Sleep(300 * time.Millisecond)
				s.begun(preferred)
			}
			if led != 2 {
				s.wrong("it has led in %d of its 7 lives; it must wait 1, 4 and then 16 seconds", led)
			}
		}},
		{title: "a crash right after a handover is one setback", options: Options{Priorities: []int8{2, 1}}, tell: func(s *story) {
			preferred := displaced(s, func(*host, *host) {})
			s.must("it leads again", 10*time.Second, func() bool { return s.leader() == preferred })
			s.Sleep(20 * time.Millisecond)
			preferred.crash(false, "killed")
			s.led()
			s.begun(preferred)
			s.must("it leads after 16 seconds, not 64", 40*time.Second, func() bool { return s.leader() == preferred })
		}},
		{title: "a preferred member with a slow disk does not lead", options: first, tell: func(s *story) {
			preferred := displaced(s, func(h, _ *host) { h.disk.change(diskFault{slow: 2 * time.Second}) })
			staysAway(s, preferred, func() { preferred.disk.change(diskFault{}) })
		}},
		{title: "a preferred member that does not apply does not lead", options: first, tell: func(s *story) {
			preferred := displaced(s, func(h, _ *host) { h.stall(true) })
			staysAway(s, preferred, func() { preferred.stall(false) })
		}},
		{title: "a preferred member that reaches only the leader does not lead", options: first, tell: func(s *story) {
			preferred := displaced(s, func(h, leader *host) {
				for _, other := range s.others(leader) {
					if other != h {
						s.net.cutLink(h, other, true)
					}
				}
			})
			staysAway(s, preferred, s.restoreLinks)
		}},
		{title: "a preferred member with an alarm does not lead", options: first, tell: func(s *story) {
			alarm := func(action pb.AlarmRequest_AlarmAction) {
				if err := s.call(s.led(), func(ctx context.Context, conn grpc.ClientConnInterface) error {
					_, err := pb.NewMaintenanceClient(conn).Alarm(ctx, &pb.AlarmRequest{Action: action, Alarm: pb.AlarmType_NOSPACE, MemberID: uint64(s.hosts[0].id)})
					return err
				}); err != nil {
					s.wrong("alarm: %v", err)
				}
			}
			preferred := displaced(s, func(*host, *host) { alarm(pb.AlarmRequest_ACTIVATE) })
			term := s.term()
			s.Sleep(7 * time.Second)
			s.mustBeAt(term)
			alarm(pb.AlarmRequest_DEACTIVATE)
			s.comesToLead(preferred)
		}},
	})
}

// comesToLead waits until a host leads without being asked to.
func (s *story) comesToLead(h *host) {
	s.must(h.name+" leads", 10*time.Second, func() bool { return s.leader() == h })
	s.settled()
}
