package server

import (
	"encoding/json"
	"expvar"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Limits of an HTTP/1 connection. Package grpcserver has those of HTTP/2.
const (
	httpHeaderTimeout  = 10 * time.Second
	httpIdleTimeout    = 2 * time.Minute
	maxHTTPHeaderBytes = 64 << 10
)

func (s *Server) newHTTP(handler http.Handler) *http.Server {
	errorLog, err := zap.NewStdLogAt(s.log, zapcore.WarnLevel)
	if err != nil {
		errorLog = zap.NewStdLog(s.log)
	}
	return &http.Server{
		Handler:           withTLS(rejectHTTP1GRPC(handler)),
		ConnContext:       withConnection,
		ReadHeaderTimeout: httpHeaderTimeout,
		IdleTimeout:       httpIdleTimeout,
		MaxHeaderBytes:    maxHTTPHeaderBytes,
		ErrorLog:          errorLog,
	}
}

// HTTPHandler returns the handler of all paths: /version, /health, /livez, /readyz, /metrics,
// /debug/vars, the profiles if they are enabled, and what Handle has added.
func (s *Server) HTTPHandler() http.Handler {
	h := s.recoverHTTP(s.mux)
	if s.o.WrapHTTP != nil {
		h = s.o.WrapHTTP(h)
	}
	return s.checkHost(h)
}

// Handle adds a handler for a pattern of paths. It must be called before the server serves.
func (s *Server) Handle(pattern string, h http.Handler) { s.mux.Handle(pattern, h) }

// HandleConsole adds a handler for a pattern of paths to the ports that serve only the console, and to
// no others. It must be called before the server serves.
func (s *Server) HandleConsole(pattern string, h http.Handler) { s.consoleMux.Handle(pattern, h) }

func (s *Server) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("/version", getOnly(s.serveVersion))
	s.installProbes(mux)
	mux.Handle("/debug/vars", expvar.Handler())
	if s.o.Settings.EnablePprof {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// installProbes adds health and metrics to mux.
func (s *Server) installProbes(mux *http.ServeMux) {
	s.health.install(mux)
	mux.Handle("/metrics", promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}))
}

// checkHost refuses requests without TLS whose host is not on the list, if there is a list. This
// protects against DNS rebinding, where a web page makes its own host name resolve to this member.
func (s *Server) checkHost(h http.Handler) http.Handler {
	if len(s.o.Settings.HostWhitelist) == 0 || slices.Contains(s.o.Settings.HostWhitelist, "*") {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := r.Host
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
		if r.TLS == nil && !slices.Contains(s.o.Settings.HostWhitelist, host) {
			http.Error(w, fmt.Sprintf("this member does not serve the host %q: add it to --host-whitelist, or use TLS", host), http.StatusMisdirectedRequest)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// recoverHTTP stops the member when h panics, like handlePanic for gRPC. The client gets no complete answer.
func (s *Server) recoverHTTP(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			switch p := recover(); p {
			case nil:
			case http.ErrAbortHandler:
				panic(p)
			default:
				s.stopAfterPanic("HTTP "+r.URL.Path, p)
				panic(http.ErrAbortHandler)
			}
		}()
		h.ServeHTTP(w, r)
	})
}

// serveVersion answers with plain version numbers, since clients split them at the dots and parse each part.
func (s *Server) serveVersion(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	writeJSON(w, struct {
		Server  string `json:"etcdserver"`
		Cluster string `json:"etcdcluster"`
		Storage string `json:"storage"`
	}{EtcdVersion, ClusterVersion, StorageVersion})
}

func writeJSON(w http.ResponseWriter, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(b)
}

// getOnly refuses every method except GET.
func getOnly(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
			return
		}
		h(w, r)
	}
}
