package recent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// A slow phase shows at once after a long fast one, and is forgotten after five minutes.
func TestLatencyIsRecent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, all := prometheus.NewPedanticRegistry(), 0
		histogram := prometheus.ObserverFunc(func(float64) { all++ })
		l := NewLatency(r, "x", "tests", prometheus.Labels{"To": "a"}, histogram, []float64{0.001, 0.1, 1})
		for _, step := range []struct {
			after           time.Duration
			times           int
			seconds         float64
			wantP99, wantOf float64
		}{
			{0, 100_000, 0.001, 0.001, 100_000},
			{time.Hour, 100, 0.05, 0.1, 100},
			{time.Minute, 100, 30, 1, 200},
			{4 * time.Minute, 0, 0, 1, 100},
			{time.Minute, 10, 0.0005, 0.001, 10},
		} {
			time.Sleep(step.after)
			for range step.times {
				l.Observe(step.seconds)
			}
			got, err := r.Gather()
			if err != nil {
				t.Fatal(err)
			}
			if of, p99 := got[0].Metric[0].Gauge.GetValue(), got[1].Metric[0].Gauge.GetValue(); p99 != step.wantP99 || of != step.wantOf {
				t.Errorf("%+v: p99 %v of %v", step, p99, of)
			}
		}
		if all != 100_210 {
			t.Errorf("the histogram has got %d observations", all)
		}
	})
}
