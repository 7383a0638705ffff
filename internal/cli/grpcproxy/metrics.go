package grpcproxy

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"holdfast/internal/lib/metric"
)

// metrics are the metrics of a proxy, with etcd's names.
type metrics struct {
	registry *prometheus.Registry
	sharing  prometheus.Gauge   // watchers that share a watch, minus the number of shared watches
	shared   prometheus.Counter // events delivered in addition to those that the cluster sent
}

func newMetrics() *metrics {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for _, name := range []string{"etcd_grpc_proxy_cache_keys_total", "etcd_grpc_proxy_cache_hits_total", "etcd_grpc_proxy_cache_misses_total"} {
		metric.Gauge(r, name, "Always 0: the proxy does not cache responses.")
	}
	return &metrics{
		registry: r,
		sharing:  metric.Gauge(r, "etcd_grpc_proxy_watchers_coalescing_total", "Watchers that currently share a watch on the cluster."),
		shared:   metric.Counter(r, "etcd_grpc_proxy_events_coalescing_total", "Events delivered through a shared watch."),
	}
}
