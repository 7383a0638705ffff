package recent

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/lib/metric"
)

// A Counter agrees with a list of all events to within a minute, and its memory is limited by its window.
func TestCounterIsRecent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const window = 10 * time.Minute
		r, random := prometheus.NewRegistry(), rand.New(rand.NewPCG(1, 2))
		c := NewCounter(r, "a", "tests", window, metric.Counter(r, "total", "All tests."))
		var all []time.Time
		within := func(d time.Duration) (n float64) {
			for _, at := range all {
				n += metric.Bool(time.Since(at) < d)
			}
			return n
		}
		for range 500 {
			c.Inc()
			all = append(all, time.Now())
			time.Sleep(time.Millisecond << random.IntN(21))
			got, err := r.Gather()
			if err != nil {
				t.Fatal(err)
			}
			recent, total := got[0].Metric[0].Gauge.GetValue(), got[2].Metric[0].Counter.GetValue()
			if least, most := within(window-time.Minute), within(window); recent < least || recent > most {
				t.Fatalf("%v recent events, want %v to %v", recent, least, most)
			}
			if int(total) != len(all) || len(c.mu.groups) > int(window/time.Minute) {
				t.Fatalf("%v of %d events are counted, in %d groups", total, len(all), len(c.mu.groups))
			}
		}
	})
}
