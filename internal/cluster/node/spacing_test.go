package node

import (
	"math/rand/v2"
	"testing"
	"time"
)

// spacedLog is a model of a log that is free again 500 µs after each entry.
type spacedLog struct {
	spacing
	now time.Duration
}

const modelSync = 500 * time.Microsecond

// run makes entries for a time. arrive returns how many commands have arrived since the last entry.
func (l *spacedLog) run(length time.Duration, arrive func(since time.Duration) int) (entries, commands int) {
	for end := l.now + length; l.now < end; entries++ {
		since := max(modelSync, l.gap())
		l.now += since
		n := arrive(since)
		l.packed(l.now, n)
		commands += n
	}
	return entries, commands
}

// steady is a load of 8,000 commands a second.
func steady(since time.Duration) int { return int(since / (125 * time.Microsecond)) }

// inTurn is a load of clients that each send the next command when they have the last answer.
func inTurn(clients int) func(time.Duration) int { return func(time.Duration) int { return clients } }

func TestSpacing(t *testing.T) {
	const interval, unspacedEntries = 2 * time.Millisecond, int(time.Minute / modelSync)
	for _, c := range []struct {
		name        string
		interval    time.Duration
		arrive      func(time.Duration) int
		least, most int // entries, in percent of those without spacing
	}{
		{"a steady load", interval, steady, 25, 31},
		{"spacing is off", 0, steady, 100, 100},
		{"too few commands in an interval", 300 * time.Microsecond, inTurn(2), 100, 100},
		{"two clients that wait for answers", interval, inTurn(2), 99, 100},
		{"one client", 2 * interval, inTurn(1), 100, 100},
		{"clients that wait for answers", interval, inTurn(10), 99, 100},
		{"the same beside a steady load", interval, func(since time.Duration) int { return 2 + steady(since) }, 99, 100},
	} {
		l := spacedLog{spacing: spacing{interval: c.interval}}
		if entries, _ := l.run(time.Minute, c.arrive); 100*entries < c.least*unspacedEntries || 100*entries > c.most*unspacedEntries {
			t.Errorf("%s: %d of %d entries, want %d to %d %%", c.name, entries, unspacedEntries, c.least, c.most)
		}
	}
}

// Writes arrive at random moments, like those of a Kubernetes cluster. Spacing needs more than one in an interval.
func TestSpacingOfRandomArrivals(t *testing.T) {
	for perSecond, wantSpaced := range map[float64]bool{300: false, 1000: true} {
		r := rand.New(rand.NewPCG(1, 1))
		s := spacing{interval: 2 * time.Millisecond}
		var now, arrival time.Duration
		entries, spacedEntries := 0, 0
		for ; now < time.Minute; entries++ {
			now = max(now+max(modelSync, s.gap()), arrival)
			commands := 0
			for ; arrival <= now; commands++ {
				arrival += time.Duration(r.ExpFloat64() / perSecond * float64(time.Second))
			}
			if s.packed(now, commands); s.gap() > 0 {
				spacedEntries++
			}
		}
		if wantSpaced && 2*spacedEntries < entries || !wantSpaced && spacedEntries > 0 {
			t.Errorf("%v writes a second: %d of %d entries are spaced", perSecond, spacedEntries, entries)
		}
	}
}

func TestSpacingFollowsTheLoad(t *testing.T) {
	l := spacedLog{spacing: spacing{interval: 2 * time.Millisecond}}
	l.run(time.Minute, steady)
	l.run(2*spacingWindow, inTurn(10))
	if _, commands := l.run(10*time.Second, inTurn(10)); commands < 190_000 {
		t.Errorf("after a steady load, clients that wait for answers get %d of 200,000 commands through", commands)
	}
	l.run(time.Hour, inTurn(10))
	l.run(longestPause+spacingWindow, steady)
	if entries, _ := l.run(10*time.Second, steady); entries > 6000 {
		t.Errorf("after such clients, a steady load takes %d entries in 10 s", entries)
	}
}

// A window in which clients have only begun, or the disk has stalled, has too low a rate for a trial.
func TestSpacingDoesNotTrustSlowWindows(t *testing.T) {
	for stalled := range 150 {
		l := spacedLog{spacing: spacing{interval: 2 * time.Millisecond}, now: spacingWindow / 10 * 8}
		_, before := l.run(time.Duration(stalled)*10*time.Millisecond, inTurn(10))
		l.now += spacingWindow / 10 * 8
		_, after := l.run(time.Duration(300-stalled)*10*time.Millisecond, inTurn(10))
		if before+after < 58_500 {
			t.Fatalf("with a stall after %d ms: %d of 60,000 commands", 10*stalled, before+after)
		}
	}
}
