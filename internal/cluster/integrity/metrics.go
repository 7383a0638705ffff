package integrity

import (
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/lib/metric"
)

// Metrics are the metrics of a Guard.
type Metrics struct {
	differing     prometheus.Counter
	quarantined   prometheus.Gauge
	diverged      prometheus.Gauge
	scrubPasses   prometheus.Counter
	scrubBytes    prometheus.Counter
	scrubProblems prometheus.Counter
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	return &Metrics{
		differing:     metric.Counter(r, "holdfast_differing_members_total", "How often a member, this one included, was found to differ from the majority."),
		quarantined:   metric.Gauge(r, "holdfast_quarantined", "Whether this member refuses reads and writes because of its state: 1 or 0."),
		scrubPasses:   metric.Counter(r, "holdfast_scrub_passes_total", "Completed scrubs, each of which reads and checks the whole store."),
		scrubBytes:    metric.Counter(r, "holdfast_scrub_bytes_total", "Bytes that scrubs have read."),
		scrubProblems: metric.Counter(r, "holdfast_scrub_problems_total", "Damaged or inconsistent data that scrubs have found."),
		diverged: metric.Gauge(r, "holdfast_diverged",
			"Whether this member refuses clients because it has committed writes that a leader lacks: 1 or 0."),
	}
}
