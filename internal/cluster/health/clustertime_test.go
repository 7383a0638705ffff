package health

import (
	"testing"
	"time"

	"holdfast/internal/lib/ident"
)

func TestTimeInReports(t *testing.T) {
	m := NewMonitor(1, 100*time.Millisecond, time.Second)
	r := report{summary: summary{Version: shortVersion, Accepts: true, Term: 3, Leader: 2, Applied: 10}}
	r.extension, r.settled = extension{Patience: time.Second, Time: 77}, 70
	if m.add(2); m.SharesTime() {
		t.Error("a member that has sent no report counts as knowing the time")
	}
	if err := m.Receive(2, r.encode()); err != nil || !m.SharesTime() {
		t.Errorf("a member that reports counts as not knowing the time, %v", err)
	}
	if own, other := m.SettledTime(2, 3), m.SettledTime(2, 4); own != 70 || other != 0 {
		t.Errorf("the settled time is %d in its term, and %d in another", own, other)
	}
	for applied, want := range map[ident.Position]uint64{{Term: 3, Index: 10}: 77, {Term: 3, Index: 9}: 0, {Term: 4, Index: 11}: 0} {
		if got := m.LeaderTime(2, applied); got != want {
			t.Errorf("at %v the time is %d, want %d", applied, got, want)
		}
	}
}
