package node

import (
	"math/rand/v2"
	"testing"
	"time"

	"holdfast/internal/state/command"
)

const modelInterval = 2 * time.Millisecond

// spacedLog is a model of a leader's log and its clients.
type spacedLog struct {
	spacing
	sync time.Duration // after each entry, the log is busy for so long

	perSecond float64       // writes of Kubernetes, which arrive at random moments
	think     time.Duration // the other clients write again so long after their answers

	random    *rand.Rand
	now       time.Duration
	lastEntry time.Duration
	arrival   time.Duration   // of the next random write
	turns     []time.Duration // when each of the other clients writes next
}

func newSpacedLog(interval, sync time.Duration) *spacedLog {
	return &spacedLog{spacing: spacing{interval: interval}, sync: sync, random: rand.New(rand.NewPCG(1, 1))}
}

// setLoad replaces the clients.
func (l *spacedLog) setLoad(perSecond float64, inTurn int, think time.Duration) {
	l.perSecond, l.arrival, l.think, l.turns = perSecond, l.now, think, nil
	for i := range inTurn {
		l.turns = append(l.turns, l.now+(think+l.sync)*time.Duration(i)/time.Duration(inTurn))
	}
}

// modelRun is what has happened in a run of the model.
type modelRun struct {
	spaced time.Duration // the time with a gap
	inTurn int           // the writes of clients that wait for their answers
}

// run makes entries for a time.
func (l *spacedLog) run(length time.Duration) (r modelRun) {
	for end := l.now + length; l.now < end; {
		first := end
		if l.perSecond > 0 {
			first = l.arrival
		}
		for _, at := range l.turns {
			first = min(first, at)
		}
		next := max(l.now, first, l.lastEntry+max(l.sync, l.gap()))
		if l.gap() > 0 {
			r.spaced += next - l.now
		}
		l.now, l.lastEntry = next, next
		commands, inTurn := 0, r.inTurn
		for ; l.perSecond > 0 && l.arrival <= l.now; commands++ {
			l.arrival += time.Duration(l.random.ExpFloat64() / l.perSecond * float64(time.Second))
		}
		for i, at := range l.turns {
			if at <= l.now {
				l.turns[i] = l.now + l.sync + l.think
				commands++
				r.inTurn++
			}
		}
		l.packed(l.now, commands)
		if r.inTurn > inTurn {
			l.noteWriter(&command.Command{Kind: command.KindPut})
		}
	}
	return r
}

func TestSpacingOfRandomArrivals(t *testing.T) {
	const length = 5 * time.Minute
	for _, c := range []struct {
		perSecond   float64
		interval    time.Duration
		least, most time.Duration // the time with a gap, in percent
	}{
		{230, modelInterval, 0, 0}, // 1,500 nodes
		{770, modelInterval, 85, 96},
		{8000, modelInterval, 90, 96},
		{8000, 0, 0, 0},
	} {
		l := newSpacedLog(c.interval, 500*time.Microsecond)
		l.setLoad(c.perSecond, 0, 0)
		if share := 100 * l.run(length).spaced / length; share < c.least || share > c.most {
			t.Errorf("%v writes a second, interval %v: a gap for %d %% of the time, want %d to %d",
				c.perSecond, c.interval, share, c.least, c.most)
		}
	}
}

// The total rate of a heavy load hides one client that waits for its answers. It still waits no longer than the interval.
func TestHiddenClientHasTheShortGap(t *testing.T) {
	const sync, think, length = time.Millisecond, 500 * time.Microsecond, time.Minute
	l := newSpacedLog(modelInterval, sync)
	l.setLoad(20_000, 1, think)
	r := l.run(length)
	if r.spaced < length*9/10 || r.inTurn < int(length/modelInterval)-1 {
		t.Errorf("a gap for %v, and %d writes in turn", r.spaced, r.inTurn)
	}
}

// Clients that wait for their answers get nearly as much done as without spacing, on fast and on slow disks.
func TestSpacingSparesWaitingClients(t *testing.T) {
	const µs = time.Microsecond
	for _, sync := range []time.Duration{300 * µs, 2000 * µs, 4400 * µs, 10_000 * µs} {
		for _, think := range []time.Duration{50 * µs, 1000 * µs, 7000 * µs} {
			for _, clients := range []int{1, 2, 10, 30} {
				written := func(interval time.Duration) int {
					l := newSpacedLog(interval, sync)
					l.setLoad(0, clients, think)
					return l.run(time.Minute).inTurn
				}
				percent := 94
				if clients == 1 {
					percent = 100
				}
				if with, without := written(modelInterval), written(0); 100*with < percent*without {
					t.Errorf("%d clients, syncs of %v, pauses of %v: %d of %d writes", clients, sync, think, with, without)
				}
			}
		}
	}
}

// A client that waits for its answers begins at any moment of a steady load, and soon has its full rate.
func TestSpacingGivesWayToANewClient(t *testing.T) {
	for before := time.Duration(0); before < 25*time.Second; before += 700 * time.Millisecond {
		written := func(interval time.Duration) int {
			l := newSpacedLog(interval, time.Millisecond)
			l.setLoad(770, 0, 0)
			l.run(before)
			l.setLoad(770, 1, 0)
			l.run(1500 * time.Millisecond)
			return l.run(10 * time.Second).inTurn
		}
		if with, without := written(modelInterval), written(0); 100*with < 96*without {
			t.Errorf("after %v of steady load: %d of %d writes", before, with, without)
		}
	}
}

func TestSpacingReturnsAfterWaitingClients(t *testing.T) {
	l := newSpacedLog(modelInterval, 500*time.Microsecond)
	l.setLoad(0, 10, 0)
	l.run(10 * time.Minute)
	l.setLoad(8000, 0, 0)
	l.run(longestPause + rateWindow)
	if spaced := l.run(10 * time.Second).spaced; spaced < 8*time.Second {
		t.Errorf("a steady load has a gap for %v of 10 s", spaced)
	}
}

// The writes that a stall has held up arrive together. They are neither behind nor ahead.
func TestGapOutlastsStalls(t *testing.T) {
	l := newSpacedLog(modelInterval, 500*time.Microsecond)
	l.setLoad(8000, 0, 0)
	l.run(3 * time.Second)
	for range 15 {
		l.now += 70 * time.Millisecond
		l.packed(l.now, 1)
		if l.run(time.Second); l.gap() == 0 {
			t.Fatalf("no gap at %v", l.now)
		}
	}
}

// A window in which clients have only begun, or the disk has stalled, has too low a rate to compare with.
func TestSpacingDoesNotTrustSlowWindows(t *testing.T) {
	for stall := time.Duration(0); stall < 2*time.Second; stall += 10 * time.Millisecond {
		l := newSpacedLog(modelInterval, 2500*time.Microsecond) // the gap would halve the rate
		l.setLoad(0, 10, 0)
		written := l.run(20 * time.Millisecond).inTurn
		l.now += stall
		if written += l.run(10 * time.Second).inTurn; written < 39_000 {
			t.Fatalf("with a stall of %v: %d of 40,000 writes", stall, written)
		}
	}
}
