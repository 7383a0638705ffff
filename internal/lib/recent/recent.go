// Package recent exports recent latencies and events. The histograms and counters of Prometheus count since the start,
// so a single look at them shows neither a new problem of an old process nor the end of an old problem.
package recent

import (
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Minutes is how far back a Latency reaches, the current minute included.
const Minutes = 5

// Latency passes observations on to a histogram. It exports two gauges about the recent ones: NAME_p99_seconds, the
// upper bound of the bucket with their 99th percentile, and NAME_observations. Any goroutine may use it.
type Latency struct {
	histogram  prometheus.Observer
	bounds     []float64
	began      time.Time
	p99, count *prometheus.Desc

	mu struct {
		sync.Mutex
		minute int64             // since began
		counts [Minutes][]uint64 // by minute and bucket; the last bucket also has all longer times
	}
}

// NewLatency registers a Latency with r, which may be nil.
// what completes the help text, as in "syncs of the log". bounds are the buckets of the histogram.
func NewLatency(r prometheus.Registerer, name, what string, labels prometheus.Labels, histogram prometheus.Observer, bounds []float64) *Latency {
	l := &Latency{histogram: histogram, bounds: bounds, began: time.Now(),
		p99:   prometheus.NewDesc(name+"_p99_seconds", "The 99th percentile of the "+what+" in the last five minutes.", nil, labels),
		count: prometheus.NewDesc(name+"_observations", "The number of "+what+" in the last five minutes.", nil, labels)}
	for i := range l.mu.counts {
		l.mu.counts[i] = make([]uint64, len(bounds))
	}
	if r != nil {
		r.MustRegister(l)
	}
	return l
}

// Observe records a time in seconds.
func (l *Latency) Observe(seconds float64) {
	l.histogram.Observe(seconds)
	bucket, _ := slices.BinarySearch(l.bounds, seconds)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advance()
	l.mu.counts[l.mu.minute%Minutes][min(bucket, len(l.bounds)-1)]++
}

// advance forgets the minutes that are too old. The caller holds mu.
func (l *Latency) advance() {
	now := int64(time.Since(l.began) / time.Minute)
	for minute := max(l.mu.minute, now-Minutes) + 1; minute <= now; minute++ {
		clear(l.mu.counts[minute%Minutes])
	}
	l.mu.minute = now
}

// Describe implements prometheus.Collector.
func (l *Latency) Describe(out chan<- *prometheus.Desc) {
	out <- l.p99
	out <- l.count
}

// Collect implements prometheus.Collector. It reports the number of observations of the last minutes, and the upper
// bound of the bucket with their 99th percentile.
func (l *Latency) Collect(out chan<- prometheus.Metric) {
	cumulative, total := make([]float64, len(l.bounds)), 0.0
	l.mu.Lock()
	l.advance()
	for bucket := range cumulative {
		for _, counts := range l.mu.counts {
			total += float64(counts[bucket])
		}
		cumulative[bucket] = total
	}
	l.mu.Unlock()
	bucket, _ := slices.BinarySearch(cumulative, 0.99*total)
	out <- prometheus.MustNewConstMetric(l.p99, prometheus.GaugeValue, l.bounds[bucket])
	out <- prometheus.MustNewConstMetric(l.count, prometheus.GaugeValue, total)
}
