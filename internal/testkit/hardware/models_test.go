package hardware

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

var epoch = time.Unix(1e9, 0)

// An uneven latency has the mean that was asked for, and a long tail.
func TestAround(t *testing.T) {
	const draws = 20000
	latency, source := Around(10*ms), rand.New(rand.NewPCG(1, 2))
	var sum, longest time.Duration
	for range draws {
		delay := latency.Draw(source)
		sum, longest = sum+delay, max(longest, delay)
	}
	if latency.Mean() != 10*ms || (sum/draws-10*ms).Abs() > 200*us || longest < 50*ms {
		t.Errorf("the stated mean is %v, the mean %v, and the longest delay %v", latency.Mean(), sum/draws, longest)
	}
	if Around(0) != (Latency{}) {
		t.Errorf("no delay is %+v", Around(0))
	}
}

// Each limit of a disk decides when the last of 100 simultaneous writes ends (H1).
func TestQueue(t *testing.T) {
	for _, c := range []struct {
		model  DiskModel
		stride int64
		want   time.Duration
	}{
		{DiskModel{Name: "no limit"}, 1000, 0},
		{DiskModel{Name: "IOPS", Write: Limits{IOPS: 200, BytesPerSecond: mb}}, 1000, 500 * ms},
		{DiskModel{Name: "bandwidth", Write: Limits{IOPS: 5000, BytesPerSecond: mb}}, 1000, 100 * ms},
		{DiskModel{Name: "credit", Write: Limits{IOPS: 200}, Credit: 50 * ms}, 1000, 450 * ms},
		{DiskModel{Name: "latencies overlap", Write: Limits{Latency: Latency{Min: ms}}}, 1000, ms},
		{DiskModel{Name: "sequential", Seek: Latency{Min: ms}}, 1000, 0},
		{DiskModel{Name: "scattered", Seek: Latency{Min: ms}}, 2000, 99 * ms},
	} {
		q := queue{model: c.model}
		var end time.Time
		for i := range int64(100) {
			end = q.write(epoch, i*c.stride, 1000)
		}
		if got := end.Sub(epoch); got != c.want || q.counters != (Counters{Writes: 100, WrittenBytes: 100_000}) {
			t.Errorf("%s: %+v took %v, want %v", c.model.Name, q.counters, got, c.want)
		}
	}
}

// Each short run meets nearly the same number of slow flushes.
func TestFlushesAreFair(t *testing.T) {
	q, now := queue{model: DiskModel{Flush: Latency{Spike: ms, SpikeShare: 0.5}}}, epoch
	for range 100 {
		began := now
		for range 40 {
			now = q.flush(now)
		}
		if slow := int(now.Sub(began) / ms); slow < 18 || slow > 22 {
			t.Fatalf("%d of 40 flushes were slow", slow)
		}
	}
}

// A link adds its delay to the time that its bandwidth needs, and drops what its queue cannot hold (H1).
func TestWire(t *testing.T) {
	w := newWire(Link{Delay: Latency{Min: 30 * ms}, BitsPerSecond: 8e6, Queue: 4 * ms})
	for i := range time.Duration(5) {
		if !w.send(epoch, packet{}, 1000) {
			t.Fatal("a packet was dropped although the queue had room")
		}
		if got, want := (<-w.packets).due.Sub(epoch), (31+i)*ms; got != want {
			t.Errorf("a packet takes %v, want %v", got, want)
		}
	}
	if w.send(epoch, packet{}, 1000) {
		t.Error("the full queue took a packet")
	}
	if newWire(Link{Loss: 1}).send(epoch, packet{}, 1000) {
		t.Error("a link that loses everything took a packet")
	}
}

// A wrong name is refused with the right ones.
func TestUnknownNames(t *testing.T) {
	if _, err := DiskNamed("sd"); err == nil || !strings.Contains(err.Error(), "sd-card") {
		t.Errorf("a wrong disk: %v", err)
	}
	if _, err := LinkNamed(""); err == nil || !strings.Contains(err.Error(), "regions") {
		t.Errorf("a wrong link: %v", err)
	}
}
