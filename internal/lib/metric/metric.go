// Package metric creates Prometheus metrics and registers them, each in one call.
package metric

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Gauge returns a new gauge.
func Gauge(r prometheus.Registerer, name, help string) prometheus.Gauge {
	return promauto.With(r).NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
}

// Counter returns a new counter.
func Counter(r prometheus.Registerer, name, help string) prometheus.Counter {
	return promauto.With(r).NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

// Bool returns 1 for true and 0 for false.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Collect registers a function that reports the current values of some metrics whenever they are gathered.
func Collect(r prometheus.Registerer, report func(Report)) { r.MustRegister(collector(report)) }

// collector describes nothing in advance, so the registry checks its metrics only when they are gathered.
type collector func(Report)

func (collector) Describe(chan<- *prometheus.Desc)       {}
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }

// Report takes the values of metrics. Labels are pairs of name and value. A value with a label that is not UTF-8 is
// left out.
type Report chan<- prometheus.Metric

// Gauge reports the value of a gauge.
func (r Report) Gauge(name, help string, value float64, labels ...string) {
	r.add(prometheus.GaugeValue, name, help, value, labels)
}

// Counter reports the value of a counter.
func (r Report) Counter(name, help string, value float64, labels ...string) {
	r.add(prometheus.CounterValue, name, help, value, labels)
}

func (r Report) add(kind prometheus.ValueType, name, help string, value float64, labels []string) {
	var names, values []string
	for pair := range slices.Chunk(labels, 2) {
		names, values = append(names, pair[0]), append(values, pair[1])
	}
	if m, err := prometheus.NewConstMetric(prometheus.NewDesc(name, help, names, nil), kind, value, values...); err == nil {
		r <- m
	}
}
