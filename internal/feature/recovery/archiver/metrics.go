package archiver

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/metric"
	"holdfast/internal/lib/recent"
)

// Metrics are the metrics of the archive.
type Metrics struct {
	revision          prometheus.Gauge
	ahead             prometheus.Gauge
	time              prometheus.Gauge
	failing           prometheus.Gauge
	bytes             prometheus.Counter
	gaps              prometheus.Counter
	spool             prometheus.Gauge
	restoreTestTime   prometheus.Gauge
	restoreTestFailed prometheus.Gauge

	restoreTestFailure atomic.Pointer[string]
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	gaps := metric.Counter(r, "holdfast_archive_gaps_total",
		"How often changes were left out of the archive, "+
			"because they were compacted before this member could write them.")
	return &Metrics{
		revision: metric.Gauge(r, "holdfast_archive_revision",
			"The last revision in the archive, as far as this member knows."),
		ahead: metric.Gauge(r, "holdfast_archive_ahead_revision",
			"The last revision in the archive if this member lacks its last entry, else 0; -1 if it leads or has not read the archive."),
		time: metric.Gauge(r, "holdfast_archive_time_seconds",
			"The time of the last state in the archive, in seconds since 1970, as far as this member knows."),
		failing: metric.Gauge(r, "holdfast_archive_failing",
			"Whether this member cannot use the archive, or knows that a restore from it would fail: 1 or 0."),
		bytes: metric.Counter(r, "holdfast_archive_written_bytes_total",
			"Bytes that this member has written to the archive."),
		// A gap counts for a day, so that a daily check sees it.
		gaps: recent.NewCounter(r, "holdfast_recent_archive_gaps", "gaps in the archive", 24*time.Hour, gaps),
		spool: metric.Gauge(r, "holdfast_archive_spool_bytes",
			"Bytes on this member's disk that wait for the archive."),
		restoreTestTime: metric.Gauge(r, "holdfast_archive_trial_time_seconds",
			"When the archive was last compared with the store, in seconds since 1970, as far as this member knows."),
		restoreTestFailed: metric.Gauge(r, "holdfast_archive_trial_failed",
			"Whether this member leads, and the last trial restore of the archive has failed: 1 or 0."),
	}
}

// setRestoreTest sets the metrics of the last restore test.
func (m *Metrics) setRestoreTest(t archive.RestoreTest) {
	m.restoreTestTime.Set(float64(t.Time.UnixMilli()) / 1000)
	m.restoreTestFailure.Store(&t.Failure)
	m.restoreTestFailed.Set(metric.Bool(t.Failure != ""))
}

// RestoreTestFailure returns why the last restore test that this member knows has failed, or "".
func (m *Metrics) RestoreTestFailure() string {
	if failure := m.restoreTestFailure.Load(); failure != nil {
		return *failure
	}
	return ""
}
