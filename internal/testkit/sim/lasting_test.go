package sim

import (
	"fmt"
	"testing"
	"time"

	"holdfast/internal/cluster/health"
)

// TestLastingFaultsIntegration holds Z5 for each fault. A preferred member must not draw leadership back into its fault.
func TestLastingFaultsIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	var corners []corner
	for i, f := range lastingFaults {
		c := corner{title: f.text, members: 3 + 2*(i%3/2), options: Options{TurnAway: true}, tell: func(s *story) {
			s.load.start(2, 0, 1)
			s.endure(f)
		}}
		if f.leader || f.finds == health.None {
			c.options.Priorities = []int8{1}
		}
		corners = append(corners, c)
	}
	tell(t, corners)
}

// TestNoFalseAlarm checks that no member finds a fault where clients would not be better off elsewhere (health.H2, H3).
func TestNoFalseAlarm(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	staysHealthy := func(s *story, d time.Duration) {
		s.Until(d, func() bool {
			for _, h := range s.hosts {
				if state := h.health(); state.Fault != health.None {
					s.wrong("%s has the state %+v", h.name, state)
					return true
				}
			}
			return false
		})
	}
	loaded := func(title string, tell func(s *story)) corner {
		return corner{title: title, tell: func(s *story) {
			s.load.start(2, 0, 0)
			staysHealthy(s, time.Second)
			tell(s)
			staysHealthy(s, 2*time.Second)
		}}
	}
	tell(t, []corner{
		loaded("the leader vanishes and comes back", func(s *story) {
			leader := s.led()
			leader.crash(true, "its power fails")
			staysHealthy(s, 4*time.Second)
			leader.startIfDown()
		}),
		loaded("the leader is frozen for a while", func(s *story) {
			leader := s.led()
			leader.pause(false)
			staysHealthy(s, 4*time.Second)
			leader.resume()
		}),
		loaded("a long command takes some members longer", func(s *story) {
			term := s.term()
			for _, h := range s.hosts {
				h.stall(true)
			}
			for _, h := range s.hosts {
				staysHealthy(s, 1500*time.Millisecond)
				h.stall(false)
			}
			s.mustBeAt(term)
		}),
		loaded("all disks stall together", func(s *story) {
			for _, f := range []diskFault{{hangs: true}, {slow: 600 * time.Millisecond}, {}} {
				for _, h := range s.hosts {
					h.disk.change(f)
				}
				staysHealthy(s, 3*time.Second)
			}
		}),
		loaded("the network is slow and loses messages", func(s *story) {
			s.net.lossPercent, s.net.slow = 15, 150*time.Millisecond
			staysHealthy(s, 5*time.Second)
		}),
	})
}

// TestMissedTicks checks that a leader which keeps pausing hands over, unless all members pause.
func TestMissedTicks(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	var corners []corner
	for _, all := range []bool{false, true} {
		corners = append(corners, corner{title: fmt.Sprint("all pause: ", all), options: Options{Priorities: []int8{1}}, tell: func(s *story) {
			s.comesToLead(s.hosts[0])
			paused, term := s.hosts, s.term()
			if !all {
				paused, term = s.hosts[:1], term+1
			}
			for range 12 {
				for _, h := range paused {
					h.pause(false)
				}
				s.Sleep(400 * time.Millisecond)
				for _, h := range paused {
					h.resume()
				}
				s.Sleep(400 * time.Millisecond)
			}
			s.mustBeAt(term)
			s.must("the preferred member leads", 30*time.Second, func() bool { return s.leader() == s.hosts[0] })
		}})
	}
	tell(t, corners)
}
