package archiver

import (
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/feature/recovery/archive"
)

// Metrics are the metrics of the archive.
type Metrics struct {
	revision          prometheus.Gauge
	time              prometheus.Gauge
	failing           prometheus.Gauge
	bytes             prometheus.Counter
	gaps              prometheus.Counter
	spool             prometheus.Gauge
	restoreTestTime   prometheus.Gauge
	restoreTestFailed prometheus.Gauge
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{
		revision: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_archive_revision", Help: "The last revision in the archive, as far as this member knows."}),
		time: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_archive_time_seconds", Help: "The time of the last state in the archive, in seconds since 1970, as far as this member knows."}),
		failing: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_archive_failing", Help: "Whether this member cannot use the archive, or knows that a restore from it would fail: 1 or 0."}),
		bytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_archive_written_bytes_total", Help: "Bytes that this member has written to the archive."}),
		gaps: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "holdfast_archive_gaps_total", Help: "How often changes were left out of the archive, because they were compacted before this member could write them, or were too large."}),
		spool: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_archive_spool_bytes", Help: "Bytes on this member's disk that wait for the archive."}),
		restoreTestTime: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_archive_trial_time_seconds", Help: "When the archive was last compared with the store, in seconds since 1970, as far as this member knows."}),
		restoreTestFailed: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "holdfast_archive_trial_failed", Help: "Whether the last trial restore of the archive that this member knows of has failed: 1 or 0."}),
	}
	r.MustRegister(m.revision, m.time, m.failing, m.bytes, m.gaps, m.spool, m.restoreTestTime, m.restoreTestFailed)
	return m
}

// setRestoreTest sets the metrics of the last test restore.
func (m *Metrics) setRestoreTest(t archive.RestoreTest) {
	m.restoreTestTime.Set(float64(t.Time.UnixMilli()) / 1000)
	m.restoreTestFailed.Set(0)
	if t.Failure != "" {
		m.restoreTestFailed.Set(1)
	}
}
