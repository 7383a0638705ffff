package health

import (
	"testing"
	"time"
)

// newPair returns two voters, each of which the arbiter would let go on.
func newPair(t *testing.T) *cluster {
	c := newCluster(2, time.Second)
	for _, m := range c.members {
		m.Arbiter = Arbitration{Able: true, OtherCurrent: true}
	}
	c.run(t, 3*time.Second)
	return c
}

// A member that is alone is healthy without the other. The other sends its clients there once it knows that it will
// not go on itself.
func TestAloneBehindACutLink(t *testing.T) {
	c := newPair(t)
	leader, other := c.members[0], c.members[1]
	c.sever(0, 1)
	if turned := c.run(t, 2*time.Second); len(turned) > 0 || leader.state.Fault != CutOff {
		t.Fatalf("before the arbiter has decided: turned %v, the leader has %+v", turned, leader.state)
	}
	leader.Arbiter, other.Arbiter = Arbitration{Alone: true, Able: true}, Arbitration{OtherCurrent: true}
	c.run(t, time.Second)
	if leader.state != (State{}) || !leader.Linked() || !leader.Needed() || leader.Dispensable() {
		t.Errorf("the member that is alone has %+v", leader.state)
	}
	if other.state != (State{Fault: CutOff, TurnsAway: true}) {
		t.Errorf("the outdated member has %+v", other.state)
	}
}

// A stalled disk is a fault as early as with three voters, but only if the other voter would go on.
func TestStallWithArbiter(t *testing.T) {
	for _, able := range []bool{true, false} {
		c := newPair(t)
		c.members[1].Arbiter.Able = able
		c.members[0].logStalls = true
		turned := c.run(t, 2*time.Second)
		if reported := c.members[1].FaultOf(1) == LogStalled; reported != able || (turned[0] > 0) != able {
			t.Errorf("the other is able: %v; the stall is reported: %v; turned %v", able, reported, turned)
		}
	}
}

// The report of a cluster without an arbiter has no byte more, and that of one with it only ends differently.
func TestArbiterInReport(t *testing.T) {
	plain := report{summary: summary{Version: shortVersion}}
	with := plain
	with.arbiter.Alone = true
	before, after := plain.encode(), with.encode()
	if string(after) != string(before)+"\x01\x00\x00" {
		t.Errorf("without an arbiter %x, and with one %x", before, after)
	}
	if got, err := decodeReport(after); err != nil || got.arbiter != with.arbiter {
		t.Errorf("decoded %+v, %v", got.arbiter, err)
	}
}
