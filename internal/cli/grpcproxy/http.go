package grpcproxy

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/pprof"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Time limits of the health checks.
const (
	readTimeout  = time.Second
	watchTimeout = 3 * time.Second
)

// pageBytes limits the size of a forwarded page.
const pageBytes = 64 << 20

// Handler returns the HTTP pages. /health, /metrics and /version describe the cluster; /proxy/health and /proxy/metrics
// describe the proxy. self is a client of the proxy.
func (p *Proxy) Handler(self *clientv3.Client, debug bool) http.Handler {
	members := &http.Client{Transport: &http.Transport{TLSClientConfig: p.o.TLS}}
	mux := http.NewServeMux()
	mux.HandleFunc("/health", func(w http.ResponseWriter, r *http.Request) { writeHealth(w, r, clusterHealth(r.Context(), p.client)) })
	mux.HandleFunc("/proxy/health", func(w http.ResponseWriter, r *http.Request) { writeHealth(w, r, proxyHealth(r.Context(), self)) })
	mux.Handle("/proxy/metrics", promhttp.HandlerFor(p.metrics.registry, promhttp.HandlerOpts{}))
	for _, path := range []string{"/metrics", "/version"} {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) { p.forwardPage(w, r, members, path) })
	}
	if debug { // without pprof.Cmdline, because the command line may hold a password
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// writeHealth writes the answer in etcd's format, where all values are strings. The status is 503
// if reason is not empty.
func writeHealth(w http.ResponseWriter, r *http.Request, reason string) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", http.MethodGet)
		http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
		return
	}
	answer := struct {
		Health string `json:"health"`
		Reason string `json:"reason"`
	}{"true", reason}
	w.Header().Set("Content-Type", "application/json")
	if reason != "" {
		answer.Health = "false"
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	b, _ := json.Marshal(answer) // cannot fail for two strings
	_, _ = w.Write(b)
}

// clusterHealth returns why the cluster does not answer a read, or "" if it does.
func clusterHealth(ctx context.Context, c *clientv3.Client) string {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	// The cluster works if it refuses the read for lack of permission.
	if _, err := c.Get(ctx, "a"); err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) && !errors.Is(err, rpctypes.ErrUserEmpty) {
		return "GET ERROR:" + err.Error()
	}
	return ""
}

// proxyHealth returns why a read or a watch through the proxy itself fails, or
// "" if both work.
func proxyHealth(ctx context.Context, self *clientv3.Client) string {
	if reason := clusterHealth(ctx, self); reason != "" {
		return reason
	}
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	select {
	case <-self.Watch(ctx, "a", clientv3.WithCreatedNotify()):
		return ""
	case <-ctx.Done():
		return "WATCH TIMEOUT"
	}
}

// forwardPage answers an HTTP request with what a random member serves at path.
func (p *Proxy) forwardPage(w http.ResponseWriter, r *http.Request, members *http.Client, path string) {
	endpoints := p.client.Endpoints()
	if len(endpoints) == 0 {
		http.Error(w, "no member is known", http.StatusServiceUnavailable)
		return
	}
	target := endpoints[rand.IntN(len(endpoints))]
	if !strings.HasPrefix(target, "http://") && !strings.HasPrefix(target, "https://") {
		scheme := "http://"
		if p.o.TLS != nil {
			scheme = "https://"
		}
		target = scheme + target
	}
	request, err := http.NewRequestWithContext(r.Context(), http.MethodGet, strings.TrimSuffix(target, "/")+path, nil)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	response, err := members.Do(request)
	if err != nil {
		http.Error(w, target+path+" could not be fetched", http.StatusInternalServerError)
		return
	}
	defer func() { _ = response.Body.Close() }()
	w.Header().Set("Content-Type", response.Header.Get("Content-Type"))
	w.WriteHeader(response.StatusCode)
	_, _ = io.Copy(w, io.LimitReader(response.Body, pageBytes))
}
