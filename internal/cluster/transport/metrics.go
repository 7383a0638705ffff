package transport

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
	"holdfast/internal/lib/recent"
)

// peerMetrics are etcd's metrics for one peer, with the same names and labels. Ids are hexadecimal, and bytes are
// counted before TLS.
//
// Each peer has its own registry, which is reported only while the Transport knows the peer. So the series of a removed
// member disappear, and a connection that ends later cannot bring them back.
type peerMetrics struct {
	registry *prometheus.Registry

	active, known              prometheus.Gauge
	disconnected               prometheus.Counter
	sentBytes, receivedBytes   prometheus.Counter
	sentFailures, recvFailures prometheus.Counter
	roundTrip                  prometheus.Observer

	// These are vectors without variable labels, so that they appear at their first use, as in etcd.
	snapshotsSent, snapshotsUnsent              *prometheus.CounterVec
	snapshotsReceived, snapshotsFailed          *prometheus.CounterVec
	snapshotsSending, snapshotsReceiving        *prometheus.GaugeVec
	snapshotSendSeconds, snapshotReceiveSeconds *prometheus.HistogramVec
}

var (
	roundTripBuckets = prometheus.ExponentialBuckets(0.0001, 2, 16)
	snapshotBuckets  = prometheus.ExponentialBuckets(0.1, 2, 10)
)

// reportMetrics reports the metrics of the current peers.
func (t *Transport) reportMetrics(r metric.Report) {
	for _, p := range *t.peers.Load() {
		p.metrics.registry.Collect(r)
	}
}

func newPeerMetrics(local, remote ident.MemberID) peerMetrics {
	const prefix = "etcd_network_"
	registry := prometheus.NewRegistry()
	f := promauto.With(registry)
	counter := func(labels prometheus.Labels, name, help string) *prometheus.CounterVec {
		return f.NewCounterVec(prometheus.CounterOpts{Name: prefix + name, Help: help, ConstLabels: labels}, nil)
	}
	gauge := func(labels prometheus.Labels, name, help string) *prometheus.GaugeVec {
		return f.NewGaugeVec(prometheus.GaugeOpts{Name: prefix + name, Help: help, ConstLabels: labels}, nil)
	}
	histogram := func(labels prometheus.Labels, name, help string, buckets []float64) *prometheus.HistogramVec {
		options := prometheus.HistogramOpts{Name: prefix + name, Help: help, ConstLabels: labels, Buckets: buckets}
		return f.NewHistogramVec(options, nil)
	}
	both := prometheus.Labels{"Local": local.String(), "Remote": remote.String()}
	to, from := prometheus.Labels{"To": remote.String()}, prometheus.Labels{"From": remote.String()}
	roundTrips := histogram(to, "peer_round_trip_time_seconds",
		"The round-trip time to peers, measured by probes.", roundTripBuckets).WithLabelValues()
	return peerMetrics{
		registry: registry,
		known: gauge(both, "known_peers",
			"The other members that this one knows: 1 for each.").WithLabelValues(),
		active: gauge(both, "active_peers",
			"1 for a peer that is connected both ways and answers, else 0.").WithLabelValues(),
		disconnected: counter(both, "disconnected_peers_total",
			"How often a peer stopped being active.").WithLabelValues(),
		sentBytes:     counter(to, "peer_sent_bytes_total", "The bytes sent to peers.").WithLabelValues(),
		receivedBytes: counter(from, "peer_received_bytes_total", "The bytes received from peers.").WithLabelValues(),
		sentFailures: counter(to, "peer_sent_failures_total",
			"The messages to peers that were dropped or may not have arrived.").WithLabelValues(),
		recvFailures: counter(from, "peer_received_failures_total",
			"The connections from peers that failed, or were closed because of invalid data.").WithLabelValues(),
		roundTrip: recent.NewLatency(registry, "holdfast_recent_peer_round_trip", "round trips to a peer",
			to, roundTrips, roundTripBuckets),

		snapshotsSent:    counter(to, "snapshot_send_success", "The snapshots that were sent."),
		snapshotsUnsent:  counter(to, "snapshot_send_failures", "The snapshots that could not be sent."),
		snapshotsSending: gauge(to, "snapshot_send_inflights_total", "The snapshots that are being sent."),
		snapshotSendSeconds: histogram(to, "snapshot_send_total_duration_seconds",
			"How long sending a snapshot took.", snapshotBuckets),

		snapshotsReceived:  counter(from, "snapshot_receive_success", "The snapshots that were received."),
		snapshotsFailed:    counter(from, "snapshot_receive_failures", "The snapshots that could not be received."),
		snapshotsReceiving: gauge(from, "snapshot_receive_inflights_total", "The snapshots that are being received."),
		snapshotReceiveSeconds: histogram(from, "snapshot_receive_total_duration_seconds",
			"How long receiving a snapshot took.", snapshotBuckets),
	}
}
