package grpcproxy

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// metrics are the metrics of a proxy, with etcd's names.
type metrics struct {
	registry *prometheus.Registry
	sharing  prometheus.Gauge   // watchers that share a watch, minus the number of shared watches
	shared   prometheus.Counter // events delivered in addition to those that the cluster sent
}

func newMetrics() *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		sharing: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "etcd_grpc_proxy_watchers_coalescing_total", Help: "Watchers that currently share a watch on the cluster.",
		}),
		shared: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_grpc_proxy_events_coalescing_total", Help: "Events delivered through a shared watch.",
		}),
	}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), m.sharing, m.shared)
	for name, help := range map[string]string{
		"etcd_grpc_proxy_cache_keys_total":   "Always 0: the proxy does not cache responses.",
		"etcd_grpc_proxy_cache_hits_total":   "Always 0: the proxy does not cache responses.",
		"etcd_grpc_proxy_cache_misses_total": "Always 0: the proxy does not cache responses.",
	} {
		m.registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help}))
	}
	return m
}
