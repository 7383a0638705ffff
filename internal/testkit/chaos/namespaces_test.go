package chaos

import (
	"testing"
	"time"

	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/seed"
)

// another waits until other members answer writes without the isolated leader, and checks that one
// of them leads. Otherwise, the test would not notice if the isolation had no effect.
func (l *load) another(cut *box, what string) {
	l.f.t.Helper()
	l.writes(l.f.others(cut), what)
	if now := l.f.leader(); now == cut {
		l.f.t.Errorf("%s still leads although %s", cut.Name, what)
	}
}

// TestNamespacesIntegration checks the guarantees for members with their own addresses. The kernel
// drops the packets between them, and no proxy is involved.
func TestNamespacesIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes 20 seconds")
	}
	zones := launch.Config{Size: 3, Hardware: launch.Hardware{Links: "zones"}, Faults: faultsNamed(t, "vanished")}
	f := fleetOf(t, zones, 500*time.Millisecond)
	l := f.work(seed.Rand(t).Uint64(), 6, 12)
	for i := range fromEnv(t, "HOLDFAST_CHAOS_NAMESPACES", 1) {
		if i > 0 && over(t, 1) {
			break
		}
		t.Logf("first write after kill -9 of the leader: %s election timeouts", f.elections(l.killLeader()))
		for _, way := range []struct {
			sends, receives bool
			what            string
		}{
			{true, true, "no packet gets from the leader to others nor from them to it"},
			{true, false, "no packet gets from the leader to others"},
			{false, true, "no packet gets from others to the leader"},
		} {
			leader := f.leader()
			f.isolate(leader, way.sends, way.receives)
			l.another(leader, way.what)
			f.heal()
			f.pass(f.election / 2)
		}
		leader := f.leader()
		f.begun(f.cluster.Unplug(leader.Member))
		l.another(leader, "the leader's cable is pulled")
		f.heal()
	}
	l.finish()
}
