package server

import (
	"io"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"holdfast/internal/api/ports"
	"holdfast/internal/lib/listener"
)

const startupTimeout = 10 * time.Second

// StartupOptions are the settings of a StartupServer. The functions may be called from any goroutine.
type StartupOptions struct {
	Logger   *zap.Logger
	Gatherer prometheus.Gatherer // shown at /metrics
	Awaited  func() string       // what the start waits for
	Stuck    func() error        // why the start cannot continue by itself; nil while it can
}

// StartupServer answers health and metrics requests while the member starts. It reports the member as alive, unless the
// start is stuck, and as not ready, with what the start waits for. A Server then takes over the same listeners.
type StartupServer struct {
	*listener.Early
	o StartupOptions
}

// NewStartupServer returns a StartupServer that does not listen yet.
func NewStartupServer(o StartupOptions) *StartupServer {
	e := &StartupServer{o: o}
	mux := http.NewServeMux()
	for _, path := range []string{"/livez", "/livez/"} {
		mux.HandleFunc(path, getOnly(e.serveLive))
	}
	for _, path := range []string{"/readyz", "/readyz/"} {
		mux.HandleFunc(path, getOnly(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "[-]started failed: "+o.Awaited()+"\n", http.StatusServiceUnavailable)
		}))
	}
	mux.HandleFunc("/health", getOnly(e.serveHealth))
	mux.Handle("/metrics", promhttp.HandlerFor(o.Gatherer, promhttp.HandlerOpts{}))
	errorLog, _ := zap.NewStdLogAt(o.Logger, zapcore.DebugLevel) // it fails only for an unknown level
	e.Early = listener.NewEarly(&http.Server{Handler: mux, ReadHeaderTimeout: startupTimeout, WriteTimeout: startupTimeout, MaxHeaderBytes: ports.MaxHTTPHeaderBytes, ErrorLog: errorLog})
	return e
}

// serveLive answers /livez with "ok" unless the start is stuck, so that a slow start is not taken for a dead member.
func (e *StartupServer) serveLive(w http.ResponseWriter, r *http.Request) {
	if err := e.o.Stuck(); err != nil {
		e.o.Logger.Warn("a health check failed", zap.String("path", r.URL.Path), zap.Error(err))
		http.Error(w, "[-]started failed: "+err.Error()+"\n", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		_, _ = io.WriteString(w, "[+]starting: "+e.o.Awaited()+"\n")
	}
	_, _ = io.WriteString(w, "ok\n")
}

func (e *StartupServer) serveHealth(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusServiceUnavailable)
	writeJSON(w, healthResponse{"false", "STARTING: " + e.o.Awaited()})
}
