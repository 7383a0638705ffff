package integrity

import "github.com/prometheus/client_golang/prometheus"

// Metrics are the metrics of a Guard.
type Metrics struct {
	differing     prometheus.Counter
	quarantined   prometheus.Gauge
	scrubPasses   prometheus.Counter
	scrubBytes    prometheus.Counter
	scrubProblems prometheus.Counter
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{
		differing: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_differing_members_total", Help: "How often a member, this one included, was found to differ from the majority."}),
		quarantined: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_quarantined", Help: "Whether this member refuses reads and writes because of its state: 1 or 0."}),
		scrubPasses: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_scrub_passes_total", Help: "Completed scrubs, each of which reads and checks the whole store."}),
		scrubBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_scrub_bytes_total", Help: "Bytes that scrubs have read."}),
		scrubProblems: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_scrub_problems_total", Help: "Damaged or inconsistent data that scrubs have found."}),
	}
	r.MustRegister(m.differing, m.quarantined, m.scrubPasses, m.scrubBytes, m.scrubProblems)
	return m
}
