package server

import (
	"encoding/json"
	"net/http"
	"net/http/pprof"

	"github.com/klauspost/compress/gzhttp"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// installPaths adds the server's own HTTP paths to the ports.
func (s *Server) installPaths() {
	// promhttp's own gzip is several times slower, and would take a quarter of a scrape's time.
	metrics := gzhttp.GzipHandler(promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{DisableCompression: true}))
	for _, mux := range []*http.ServeMux{s.Ports.API, s.Ports.Probes} {
		s.health.install(mux)
		mux.Handle("/metrics", metrics)
	}
	mux := s.Ports.API
	mux.HandleFunc("/version", getOnly(serveVersion))
	mux.HandleFunc("/debug/vars", serveDebugVars)
	if s.o.Settings.EnablePprof { // without pprof.Cmdline, as in serveDebugVars
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
}

// serveVersion answers with plain version numbers, since clients split them at the dots and parse each part.
func serveVersion(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	writeJSON(w, struct {
		Server  string `json:"etcdserver"`
		Cluster string `json:"etcdcluster"`
		Storage string `json:"storage"`
	}{EtcdVersion, ClusterVersion, StorageVersion})
}

func writeJSON(w http.ResponseWriter, v any) {
	b, _ := json.Marshal(v) // all callers pass only strings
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
