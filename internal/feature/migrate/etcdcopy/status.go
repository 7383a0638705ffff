package etcdcopy

import (
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
)

// Status is how far the file is.
type Status struct {
	Revision ident.Revision // in the file
	Latest   ident.Revision // of the cluster, when it last answered
	Lag      time.Duration  // for how long the cluster has had a revision that the file lacks
	Error    string         // why the file is not kept current at the moment, or ""
	Ahead    bool           // the cluster was found behind the file, which stays as it is

	Copied, ToCopy int64 // bytes of a snapshot that is on its way

	ProvedAt time.Time // when the hash of the file was last equal to that of the cluster

	level time.Time // when the file was last level with the cluster, as far as is known
}

// Status returns how far the file is now.
func (k *Copier) Status() Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.status
	if !s.level.IsZero() && (s.Revision < s.Latest || s.Error != "") {
		s.Lag = time.Since(s.level)
	}
	return s
}

func (k *Copier) updateStatus(do func(*Status)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	do(&k.status)
}

func (k *Copier) recordLatest(latest ident.Revision) {
	at, _ := k.file.Revision()
	k.updateStatus(func(s *Status) {
		// The file has had everything that the cluster had when it was asked before.
		if at >= s.Latest || s.level.IsZero() {
			s.level = time.Now()
		}
		s.Revision, s.Latest, s.Error, s.Ahead = at, max(latest, at), "", false
	})
}

// String describes the status in a line.
func (s Status) String() string {
	switch {
	case s.ToCopy > 0:
		return fmt.Sprintf("copying the cluster: %d of %d MB", s.Copied/1e6, s.ToCopy/1e6)
	case s.Ahead:
		return s.Error
	case s.Latest == 0:
		return "connecting to the cluster"
	}
	text := fmt.Sprintf("at revision %d, %d behind", s.Revision, max(s.Latest-s.Revision, 0))
	if s.Lag > 0 {
		text += fmt.Sprintf(" for %v", s.Lag.Round(time.Second))
	}
	if s.Error != "" {
		text += ": " + s.Error
	}
	return text
}

func (k *Copier) reportMetrics(r metric.Report) {
	s := k.Status()
	r.Gauge("holdfast_keep_revision", "The latest revision in the file.", float64(s.Revision))
	r.Gauge("holdfast_keep_behind_revisions", "How many revisions the cluster has that the file lacks.", float64(max(s.Latest-s.Revision, 0)))
	r.Gauge("holdfast_keep_lag_seconds", "How long the file has lagged behind the cluster.", s.Lag.Seconds())
	r.Gauge("holdfast_keep_proved_seconds", "When the file was last compared with the cluster and was equal, in seconds since 1970.", float64(max(s.ProvedAt.Unix(), 0)))
}

// unhealthy is how far behind the file may be for /health.
const unhealthy = 10 * time.Second

// Handler returns the handler of /metrics and /health.
func (k *Copier) Handler() http.Handler {
	registry := prometheus.NewRegistry()
	metric.Collect(registry, k.reportMetrics)
	mux := http.NewServeMux()
	mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) {
		s := k.Status()
		if s.Latest == 0 || s.Ahead || s.Lag > unhealthy {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = fmt.Fprintln(w, s)
	})
	return mux
}
