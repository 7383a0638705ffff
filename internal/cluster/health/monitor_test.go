package health

import (
	"encoding/hex"
	"reflect"
	"testing"
	"time"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/quorum"
	"holdfast/internal/lib/ident"
)

const testTick = 100 * time.Millisecond

// member is a Monitor in a modelled cluster, in which member 1 leads and commits an entry with each tick.
type member struct {
	*Monitor
	Facts
	logStalls, applierStalls, loopStalls, frozen bool
}

type cluster struct {
	members []*member // member i has the id i+1
	cut     map[[2]int]bool
	now     time.Duration
}

func newCluster(n int, electionTimeout time.Duration) *cluster {
	c := &cluster{cut: map[[2]int]bool{}}
	for i := range n {
		// The members send both versions of reports, as they do for a moment at the end of an upgrade.
		facts := Facts{Voter: true, Term: 1, Leader: 1, ShortReports: i%2 == 0}
		c.members = append(c.members, &member{Monitor: NewMonitor(ident.MemberID(i+1), testTick, electionTimeout), Facts: facts})
	}
	return c
}

// sever cuts the links between member i and others, in both directions.
func (c *cluster) sever(i int, others ...int) {
	for _, j := range others {
		c.cut[[2]int{i, j}], c.cut[[2]int{j, i}] = true, true
	}
}

// run lets time pass, and returns how much of it had passed when each member first turned clients away.
func (c *cluster) run(t *testing.T, d time.Duration) (turned map[int]time.Duration) {
	turned = map[int]time.Duration{}
	for passed := testTick; passed <= d; passed += testTick {
		c.now += testTick
		for i, m := range c.members {
			if m.frozen {
				continue
			}
			m.Commit++
			m.Queued++
			if !m.logStalls {
				m.Written = m.Queued
			}
			if !m.logStalls && !m.applierStalls {
				m.Applied = ident.Index(c.now / testTick)
			}
			if !m.loopStalls {
				m.Ticked = c.now
			}
			m.Peers = nil
			for j, other := range c.members {
				if j != i {
					m.Peers = append(m.Peers, Peer{ID: other.self, Voter: other.Voter})
				}
			}
			if m.Update(c.now, m.Facts).TurnsAway && turned[i] == 0 {
				turned[i] = passed
			}
			payload, to := m.Report()
			for _, id := range to {
				if !c.cut[[2]int{i, int(id) - 1}] {
					if err := c.members[id-1].Receive(m.self, payload); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
	}
	return turned
}

// TestStates checks the state of each member under lasting faults (H1), and that clients are turned away in time.
func TestStates(t *testing.T) {
	type states = map[int]State
	away := func(f Fault) State { return State{f, true, true} }
	for name, x := range map[string]struct {
		members int
		fault   func(c *cluster, m []*member)
		want    states
	}{
		"a log":      {3, func(_ *cluster, m []*member) { m[1].logStalls = true }, states{1: away(LogStalled)}},
		"an applier": {3, func(_ *cluster, m []*member) { m[0].applierStalls = true }, states{0: away(ApplierStalled)}},
		"a loop":     {3, func(_ *cluster, m []*member) { m[2].loopStalls = true }, states{2: away(LoopStalled)}},
		"two appliers at once": {3, func(_ *cluster, m []*member) { m[1].applierStalls, m[2].applierStalls = true, true },
			states{1: away(ApplierStalled), 2: away(ApplierStalled)}},
		"all appliers": {3, func(_ *cluster, m []*member) {
			m[0].applierStalls, m[1].applierStalls, m[2].applierStalls = true, true, true
		}, nil},
		"an applier, on purpose":       {3, func(_ *cluster, m []*member) { m[1].applierStalls, m[1].Untrusted = true, true }, nil},
		"the log of the only voter":    {2, func(_ *cluster, m []*member) { m[0].logStalls, m[1].Voter = true, false }, states{0: {Fault: LogStalled}}},
		"a log that is needed":         {3, func(_ *cluster, m []*member) { m[1].logStalls, m[2].frozen = true, true }, states{1: {Fault: LogStalled}}},
		"a lone survivor":              {3, func(_ *cluster, m []*member) { m[1].frozen, m[2].frozen = true, true }, states{0: {CutOff, true, false}}},
		"one of two":                   {2, func(_ *cluster, m []*member) { m[1].frozen = true }, states{0: {Fault: CutOff}}},
		"the leader alone":             {3, func(_ *cluster, m []*member) { m[0].frozen = true }, nil},
		"a start":                      {3, func(c *cluster, m []*member) { m[1].Starting = true; c.sever(1, 0, 2) }, nil},
		"cannot send":                  {3, func(c *cluster, _ []*member) { c.cut[[2]int{1, 0}], c.cut[[2]int{1, 2}] = true, true }, states{1: away(CutOff)}},
		"the leader's link":            {3, func(c *cluster, _ []*member) { c.sever(0, 1) }, states{1: away(LeaderUnheard)}},
		"only the leader's link works": {5, func(c *cluster, _ []*member) { c.sever(1, 2, 3, 4) }, nil},
		"a minority with the leader": {5, func(c *cluster, _ []*member) { c.sever(0, 2, 3, 4); c.sever(1, 2, 3, 4) },
			states{0: {CutOff, true, false}, 1: {CutOff, true, false}}},
	} {
		for _, election := range []time.Duration{500 * time.Millisecond, time.Second, 5 * time.Second} {
			unit := max(election, time.Second)
			c := newCluster(x.members, election)
			c.run(t, 2*unit)
			x.fault(c, c.members)
			turned := c.run(t, 7*unit)
			for i, m := range c.members {
				if m.state != x.want[i] || m.state.TurnsAway != (turned[i] > 0) || turned[i] > 0 && (turned[i] < unit || turned[i] > unit*3/2) {
					t.Errorf("%s, election timeout %v: member %d has %+v since %v, want %+v", name, election, i, m.state, turned[i], x.want[i])
				}
			}
		}
	}
}

// TestOwnPause holds H2: a member that goes on after a pause blames neither its pending write nor its peers.
func TestOwnPause(t *testing.T) {
	c := newCluster(3, time.Second)
	c.run(t, 2*time.Second)
	m := c.members[1]
	m.logStalls = true
	c.run(t, 2*testTick)
	m.frozen = true
	c.run(t, time.Minute)
	m.frozen = false
	if turned := c.run(t, 3*testTick); len(turned) > 0 {
		t.Errorf("after the pause: %v, %+v", turned, m.state)
	}
}

// A member that has waited for the others serves as soon as it has a leader. Their reports come a moment later.
func TestEndOfAStart(t *testing.T) {
	c := newCluster(3, time.Second)
	c.sever(0, 1, 2)
	c.sever(1, 2)
	for _, m := range c.members {
		m.Starting, m.Leader = true, 0
	}
	c.run(t, 3*time.Second)
	clear(c.cut)
	for _, m := range c.members {
		m.Starting, m.Leader = false, 1
	}
	if turned := c.run(t, 5*time.Second); len(turned) > 0 {
		t.Errorf("members turn their clients away: %v", turned)
	}
}

// TestLongCommand holds H2: a member may take four times as long as its peers, and no longer.
func TestLongCommand(t *testing.T) {
	c := newCluster(3, time.Second)
	c.run(t, 2*time.Second)
	for _, m := range c.members {
		m.applierStalls = true
	}
	c.run(t, 2*time.Second)
	c.members[0].applierStalls, c.members[1].applierStalls = false, false
	if turned := c.run(t, 10*time.Second); len(turned) != 1 || turned[2] < 4*time.Second || turned[2] > 6*time.Second {
		t.Errorf("clients are turned away after %v", turned)
	}
}

// TestRecovery checks that clients may return as soon as a fault has ended, because some have no other member.
func TestRecovery(t *testing.T) {
	c := newCluster(3, time.Second)
	m := c.members[1]
	recovery := func() (took time.Duration) {
		for ; m.state != (State{}) && took < time.Minute; took += testTick {
			c.run(t, testTick)
		}
		return took.Round(time.Second)
	}
	c.run(t, time.Second)
	for range 5 {
		m.logStalls = true
		c.run(t, 2*time.Second)
		m.logStalls = false
		if took := recovery(); took != 0 {
			t.Errorf("a disk that keeps stalling: %v", took)
		}
	}

	// A survivor serves as soon as it knows a leader, whatever happened before.
	c.members[0].frozen, c.members[2].frozen = true, true
	c.run(t, 5*time.Second)
	m.Term++
	if c.run(t, testTick); m.state != (State{}) {
		t.Errorf("with a new leader: %+v", m.state)
	}
}

// An applier that makes progress within an entry has no fault, however fast the others are. It has one when that stops.
func TestProgressIsNoStall(t *testing.T) {
	c := newCluster(3, time.Second)
	c.run(t, 2*time.Second)
	c.members[2].applierStalls = true
	for range 60 {
		c.members[2].Steps++
		if turned := c.run(t, 5*testTick); len(turned) > 0 {
			t.Fatalf("clients are turned away at %v", c.now)
		}
	}
	if turned := c.run(t, time.Second); len(turned) != 1 {
		t.Errorf("without progress: %v", turned)
	}
}

// Members with different election timeouts find no fault in each other, nor in the loss of their leader (H3).
func TestDifferentTimeouts(t *testing.T) {
	for changed := range 8 {
		c := newCluster(3, time.Second)
		for i, m := range c.members {
			if changed>>i&1 == 1 {
				m.Monitor = NewMonitor(m.self, testTick, 10*time.Second)
			}
		}
		for _, c.members[0].frozen = range []bool{false, true} {
			if turned := c.run(t, 30*time.Second); len(turned) > 0 {
				t.Errorf("members %03b have the long timeout: clients are turned away after %v", changed, turned)
			}
		}
	}
}

// A full member stops taking entries only while a majority is live, keeps up and has ample room.
func TestDispensable(t *testing.T) {
	for name, change := range map[string]func(*member){
		"":            func(*member) {},
		"little room": func(m *member) { m.Ample = false },
		"dead":        func(m *member) { m.frozen = true },
		"learner":     func(m *member) { m.Voter = false },
		"behind":      func(m *member) { m.applierStalls, m.Commit, m.Applied = true, 0, 1 },
	} {
		c := newCluster(3, time.Second)
		full := c.members[2]
		c.members[0].Ample, c.members[1].Ample, full.Full = true, true, true
		c.run(t, 3*time.Second)
		change(c.members[1])
		for range 30 {
			c.members[1].Steps++
			c.run(t, testTick)
		}
		if want := name == ""; full.Dispensable() != want || (full.found == DiskFull) != want {
			t.Errorf("beside a member that is %q: dispensable %v, fault %v", name, full.Dispensable(), full.found)
		}
	}
}

// A member is needed unless a majority goes on that has applied more than it has. Their room does not matter.
func TestNeeded(t *testing.T) {
	for name, change := range map[string]func(c *cluster){
		"":              func(*cluster) {},
		"unheard":       func(c *cluster) { c.sever(2, 1) },
		"dead":          func(c *cluster) { c.members[1].frozen = true },
		"as far behind": func(c *cluster) { c.members[1].applierStalls, c.members[1].Applied = true, 1 },
	} {
		c := newCluster(3, time.Second)
		behind := c.members[2]
		behind.applierStalls, behind.Applied = true, 1
		c.run(t, 3*time.Second)
		change(c)
		for range 60 {
			c.members[1].Steps++ // a member that lags has no fault
			c.run(t, testTick)
		}
		if want := name != "" && name != "unheard"; behind.Needed() != want {
			t.Errorf("beside a member that is %q: needed %v", name, behind.Needed())
		}
	}
}

// A full member that loses one link raises no alarm while the other two hear each other.
func TestDispensableWithoutOneLink(t *testing.T) {
	c := newCluster(3, time.Second)
	full := c.members[2]
	c.members[0].Ample, c.members[1].Ample, full.Full = true, true, true
	c.run(t, 3*time.Second)
	c.sever(2, 1)
	for i := range 100 {
		if c.run(t, testTick); !full.Dispensable() {
			t.Fatalf("the member is needed after %d ticks", i)
		}
	}
	c.members[1].frozen = true
	if c.run(t, 3*time.Second); full.Dispensable() {
		t.Error("the member is not needed although another is dead")
	}
}

func TestReportFormat(t *testing.T) {
	const golden = "010302010001" + "0000000000000007" + "0000000000000001" + "0000000000000100" + "000000003b9aca00" +
		"0000000000000002" + "0000000000000005" + "0000000000000006"
	const extended = "0000000000000009" + "01" + "0000000000000004" + "0000000000000008"
	const offer = "01" + "0000000000000004" + "0000000000000003" + "0000000000000002" + "0000000000000001"
	const settled, expiryRoom, footprint = "0000000000000003", "0000000000000005", "0000000000000006"
	const history = "01" + "0000000000000007" + "0000000000000008"
	const claim = "8002" + "05" + "01" + "0000000000000007" + "0000000000000102" + "0000000000000006" +
		"010101" + "0000000000000001" + "0000000000000002"
	want := report{summary{Version: fixedVersion, Fault: CutOff, Standing: led, Accepts: true, Term: 7, Leader: 1, Applied: 256, Waiting: time.Second}, []link{{2, 5, 6}},
		extension{9, true, 4}, []uint64{8},
		admission.Offer{Open: true, Quota: admission.Room{Size: 4, Left: 3}, Disk: admission.Room{Size: 2, Left: 1}},
		3, 5, 6, History{true, 7, 8},
		quorum.Claim{Term: 7, End: ident.Position{Index: 258, Term: 6}, Reached: ident.Position{Index: 256, Term: 5},
			Unsure: true, Voters: quorum.Voters{Incoming: []ident.MemberID{1}, Outgoing: []ident.MemberID{2}}},
		true, Arbitration{}}
	b := want.encode()
	if hex.EncodeToString(b) != golden+extended+offer+settled+expiryRoom+footprint+history+claim {
		t.Errorf("the format has changed: %x", b)
	}
	if got, err := decodeReport(append(b, "\x00\x00\x00a later field"...)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded: %+v, %v", got, err)
	}
	for n := range b {
		// The reports of 0.9.0 end there. They count as claiming more than their senders can have.
		released := n == len(b)-len(claim)/2
		got, err := decodeReport(b[:n])
		if (err == nil) != released {
			t.Errorf("%d of %d bytes: %v", n, len(b), err)
		}
		if released && !reflect.DeepEqual(got.claim, quorum.Claim{Term: 8, End: ident.Position{Term: 8}}) {
			t.Errorf("a report without a claim counts as %+v", got.claim)
		}
	}
}

func TestShortReportFormat(t *testing.T) {
	const head = "020302010001" + "07" + "0000000000000001" + "8002" + "e807" + "0000000000000002" + "05" + "06"
	const extended, offer, space, history = "09" + "01" + "04" + "08", "01" + "04030201", "030506", "01" + "0708"
	const claim = "8002" + "05" + "01" + "07" + "8202" + "06" + "010101" + "0000000000000001" + "0000000000000002"
	const ms = time.Millisecond
	want := report{summary{Version: shortVersion, Fault: CutOff, Standing: led, Accepts: true, Term: 7, Leader: 1, Applied: 256, Waiting: time.Second},
		[]link{{2, 5 * ms, 6 * ms}}, extension{9 * ms, true, 4}, []uint64{8},
		admission.Offer{Open: true, Quota: admission.Room{Size: 4, Left: 3}, Disk: admission.Room{Size: 2, Left: 1}},
		3, 5, 6, History{true, 7, 8},
		quorum.Claim{Term: 7, End: ident.Position{Index: 258, Term: 6}, Reached: ident.Position{Index: 256, Term: 5},
			Unsure: true, Voters: quorum.Voters{Incoming: []ident.MemberID{1}, Outgoing: []ident.MemberID{2}}},
		true, Arbitration{}}
	b := want.encode()
	if hex.EncodeToString(b) != head+extended+offer+space+history+claim {
		t.Errorf("the format has changed: %x", b)
	}
	if got, err := decodeReport(append(b, "\x00\x00\x00a later field"...)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded: %+v, %v", got, err)
	}
	for n := range b {
		if _, err := decodeReport(b[:n]); err == nil {
			t.Errorf("%d of %d bytes are accepted", n, len(b))
		}
	}
	want.links[0].Up, want.offer.Disk.Left = time.Nanosecond, -1
	if got, err := decodeReport(want.encode()); err != nil || got.links[0].Up != ms || got.offer != want.offer {
		t.Errorf("a link that has just come up, and an overdrawn disk, are decoded as %+v, %v", got, err)
	}
}

// Release 0.9.0 reads only the version with fixed sizes.
func TestVersionOfReports(t *testing.T) {
	for short, want := range map[bool]byte{false: 1, true: 2} {
		m := NewMonitor(1, testTick, time.Second)
		m.Update(testTick, Facts{ShortReports: short, Peers: []Peer{{ID: 2}}})
		if payload, _ := m.Report(); payload[0] != want {
			t.Errorf("all members read short reports: %v; the version is %d", short, payload[0])
		}
	}
}
