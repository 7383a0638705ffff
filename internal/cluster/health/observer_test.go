package health

import (
	"testing"
	"time"
)

// A distant member may have a long election timeout. Only that of a voter makes the others notice a stall later.
func TestObserverLeavesPatience(t *testing.T) {
	const tick = 100 * time.Millisecond
	for _, observer := range []bool{false, true} {
		near, far := NewMonitor(1, tick, time.Second), NewMonitor(2, tick, 10*time.Second)
		var state State
		for now := tick; now < 8*time.Second; now += tick {
			far.Update(now, Facts{Voter: !observer, Observer: observer, Leader: 1, Ticked: now,
				Peers: []Peer{{ID: 1, Voter: true}}})
			if report, _ := far.Report(); report != nil {
				if err := near.Receive(2, report); err != nil {
					t.Fatal(err)
				}
			}
			state = near.Update(now, Facts{Voter: true, Leader: 1, Ticked: now, Queued: 1,
				Peers: []Peer{{ID: 2, Voter: !observer, Observer: observer}}})
		}
		if noticed := state.Fault == LogStalled; noticed != observer {
			t.Errorf("observer %v: after a stall of 8 s the fault is %v", observer, state.Fault)
		}
	}
}
