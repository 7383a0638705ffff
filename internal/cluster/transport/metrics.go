package transport

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/recent"
)

// metrics are etcd's metrics for peers, with the same names and labels. Ids are hexadecimal, and
// bytes are counted before TLS.
type metrics struct {
	local      string
	registerer prometheus.Registerer

	known, active                      *prometheus.GaugeVec
	disconnected                       *prometheus.CounterVec
	sentBytes, receivedBytes           *prometheus.CounterVec
	sentFailures, receivedFailures     *prometheus.CounterVec
	roundTrip                          *prometheus.HistogramVec
	snapshotsSent, snapshotsUnsent     *prometheus.CounterVec
	snapshotsSending                   *prometheus.GaugeVec
	snapshotSendSeconds                *prometheus.HistogramVec
	snapshotsReceived, snapshotsFailed *prometheus.CounterVec
	snapshotsReceiving                 *prometheus.GaugeVec
	snapshotReceiveSeconds             *prometheus.HistogramVec
}

var roundTripBuckets = prometheus.ExponentialBuckets(0.0001, 2, 16)

func newMetrics(local ident.MemberID, r prometheus.Registerer) *metrics {
	f := promauto.With(r)
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return f.NewCounterVec(prometheus.CounterOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help}, labels)
	}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return f.NewGaugeVec(prometheus.GaugeOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help}, labels)
	}
	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return f.NewHistogramVec(prometheus.HistogramOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help, Buckets: buckets}, labels)
	}
	return &metrics{
		local:                  local.String(),
		registerer:             r,
		known:                  gauge("known_peers", "The other members that this one knows: 1 for each.", "Local", "Remote"),
		active:                 gauge("active_peers", "1 for a peer that is connected both ways and answers, else 0.", "Local", "Remote"),
		disconnected:           counter("disconnected_peers_total", "How often a peer stopped being active.", "Local", "Remote"),
		sentBytes:              counter("peer_sent_bytes_total", "The bytes sent to peers.", "To"),
		receivedBytes:          counter("peer_received_bytes_total", "The bytes received from peers.", "From"),
		sentFailures:           counter("peer_sent_failures_total", "The messages to peers that were dropped or may not have arrived.", "To"),
		receivedFailures:       counter("peer_received_failures_total", "The connections from peers that failed, or were closed because of invalid data.", "From"),
		roundTrip:              histogram("peer_round_trip_time_seconds", "The round-trip time to peers, measured by probes.", roundTripBuckets, "To"),
		snapshotsSent:          counter("snapshot_send_success", "The snapshots that were sent.", "To"),
		snapshotsUnsent:        counter("snapshot_send_failures", "The snapshots that could not be sent.", "To"),
		snapshotsSending:       gauge("snapshot_send_inflights_total", "The snapshots that are being sent.", "To"),
		snapshotSendSeconds:    histogram("snapshot_send_total_duration_seconds", "How long sending a snapshot took.", prometheus.ExponentialBuckets(0.1, 2, 10), "To"),
		snapshotsReceived:      counter("snapshot_receive_success", "The snapshots that were received.", "From"),
		snapshotsFailed:        counter("snapshot_receive_failures", "The snapshots that could not be received.", "From"),
		snapshotsReceiving:     gauge("snapshot_receive_inflights_total", "The snapshots that are being received.", "From"),
		snapshotReceiveSeconds: histogram("snapshot_receive_total_duration_seconds", "How long receiving a snapshot took.", prometheus.ExponentialBuckets(0.1, 2, 10), "From"),
	}
}

// peerMetrics are the metrics of one peer. They are looked up once.
type peerMetrics struct {
	active, known              prometheus.Gauge
	disconnected               prometheus.Counter
	sentBytes, receivedBytes   prometheus.Counter
	sentFailures, recvFailures prometheus.Counter
	roundTrip                  prometheus.Observer
}

func (m *metrics) of(id ident.MemberID) peerMetrics {
	remote := id.String()
	return peerMetrics{
		active:        m.active.WithLabelValues(m.local, remote),
		known:         m.known.WithLabelValues(m.local, remote),
		disconnected:  m.disconnected.WithLabelValues(m.local, remote),
		sentBytes:     m.sentBytes.WithLabelValues(remote),
		receivedBytes: m.receivedBytes.WithLabelValues(remote),
		sentFailures:  m.sentFailures.WithLabelValues(remote),
		recvFailures:  m.receivedFailures.WithLabelValues(remote),
		roundTrip: recent.NewLatency(m.registerer, "holdfast_recent_peer_round_trip", "round trips to a peer", prometheus.Labels{"To": remote},
			m.roundTrip.WithLabelValues(remote), roundTripBuckets),
	}
}
