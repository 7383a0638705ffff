package node

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"holdfast/internal/lib/recent"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Metrics are the node's metrics, with the names that etcd's dashboards and alerts use.
type Metrics struct {
	LogSync         prometheus.Observer
	Commit          prometheus.Observer
	ProposalsFailed prometheus.Counter
	hasLeader       prometheus.Gauge
	isLeader        prometheus.Gauge
	leaderChanges   prometheus.Counter
	committed       prometheus.Gauge
	appliedIndex    prometheus.Gauge
	isLearner       prometheus.Gauge
	heartbeatsLost  prometheus.Counter
	readsFailed     prometheus.Counter
	readsSlow       prometheus.Counter
	slowApplies     prometheus.Counter

	snapshotApplying prometheus.Gauge // the transport has the metrics of the transfers
	snapshotsAdopted prometheus.Counter
	snapshotBytes    prometheus.Counter

	// Leases, as this member has applied them, including what it applies again after a start.
	granted, renewed, revoked, expired prometheus.Counter
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	// etcd's buckets, from 1 ms doubling up to 8 s, and a few below for fast disks.
	buckets := append([]float64{0.0001, 0.00025, 0.0005}, prometheus.ExponentialBuckets(0.001, 2, 14)...)
	f := promauto.With(r)
	counter := func(name, help string) prometheus.Counter {
		return f.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	gauge := func(name, help string) prometheus.Gauge {
		return f.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	return &Metrics{
		LogSync: recent.NewLatency(r, "holdfast_recent_log_sync", "syncs of the log", nil, f.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_disk_wal_fsync_duration_seconds", Help: "The fsync latency of the log.", Buckets: buckets}), buckets),
		Commit: recent.NewLatency(r, "holdfast_recent_apply", "applied batches", nil, f.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_disk_backend_commit_duration_seconds", Help: "The latency of applying a batch of entries to the store.", Buckets: buckets}), buckets),
		ProposalsFailed:  counter("etcd_server_proposals_failed_total", "Commands that were not applied: rejected by a full queue, or timed out."),
		hasLeader:        gauge("etcd_server_has_leader", "Whether a leader is known: 1 or 0."),
		isLeader:         gauge("etcd_server_is_leader", "Whether this member is the leader: 1 or 0."),
		leaderChanges:    counter("etcd_server_leader_changes_seen_total", "Leader changes that this member has seen."),
		committed:        gauge("etcd_server_proposals_committed_total", "The index of the last committed entry."),
		appliedIndex:     gauge("etcd_server_proposals_applied_total", "The index of the last applied entry."),
		isLearner:        gauge("etcd_server_is_learner", "Whether this member is a learner: 1 or 0."),
		heartbeatsLost:   counter("etcd_server_heartbeat_send_failures_total", "Heartbeats that this member, as leader, was late to send because it was held up."),
		readsFailed:      counter("etcd_server_read_indexes_failed_total", "Linearizable reads that got no index in time."),
		readsSlow:        counter("etcd_server_slow_read_indexes_total", "Read index requests that failed and were retried."),
		slowApplies:      counter("etcd_server_slow_apply_total", "Batches of entries that took longer to apply than --warning-apply-duration."),
		snapshotApplying: gauge("etcd_server_snapshot_apply_in_progress_total", "1 while a snapshot of another member replaces the store."),
		snapshotsAdopted: counter("holdfast_snapshots_adopted_total", "Snapshots of other members that have replaced this member's store."),
		snapshotBytes:    counter("holdfast_snapshot_received_bytes_total", "Bytes of snapshots that other members have sent, including abandoned ones."),
		granted:          counter("etcd_debugging_lease_granted_total", "Leases granted."),
		renewed:          counter("etcd_debugging_lease_renewed_total", "Leases kept alive."),
		revoked:          counter("etcd_debugging_lease_revoked_total", "Leases that were revoked or have expired."),
		expired:          counter("etcd_debugging_server_lease_expired_total", "Leases that have expired."),
	}
}

// Register registers the metrics that are read from the node when they are collected.
func (n *Node) Register(r prometheus.Registerer) {
	n.registerWatch(r)
	gauge := func(name, help string, value func() float64) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	gauge("etcd_server_proposals_pending", "Proposals of this member that are pending.", func() float64 { return float64(n.queue.pending()) })
	gauge("holdfast_snapshots_sending", "Members to which a snapshot is being sent.", func() float64 { return float64(n.SnapshotsSending()) })
	gauge("holdfast_leader_priority", "The --leader-priority of this member.", func() float64 { return float64(n.LeaderPriority) })
	r.MustRegister(storageMetrics{n}, &n.monitor)
	gauge("etcd_debugging_mvcc_current_revision", "The revision of the store.", func() float64 { return float64(n.applied.Load().Revision) })
	gauge("etcd_debugging_mvcc_compact_revision", "The compacted revision.", func() float64 { return float64(n.applied.Load().Compacted) })
	gauge("etcd_debugging_mvcc_keys_total", "The number of keys.", func() float64 { return float64(n.applied.Load().LiveKeys) })
	total := func(name, help string, of func(*mvcc.Totals) *atomic.Int64) {
		r.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help + ", since the start or the last snapshot from the leader."},
			func() float64 { return float64(of(n.KV().Totals()).Load()) }))
	}
	total("etcd_mvcc_put_total", "Puts that this member has applied", func(t *mvcc.Totals) *atomic.Int64 { return &t.Puts })
	// A gauge as in etcd, although the value only grows.
	gauge("etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of the keys and values that this member has put, since the start or the last snapshot from the leader.",
		func() float64 { return float64(n.KV().Totals().PutBytes.Load()) })
	total("etcd_mvcc_delete_total", "Deletions that this member has applied and that found a key", func(t *mvcc.Totals) *atomic.Int64 { return &t.Deletes })
	total("etcd_mvcc_range_total", "Ranges that this member has read, including those in transactions", func(t *mvcc.Totals) *atomic.Int64 { return &t.Ranges })
	total("etcd_mvcc_txn_total", "Transactions that this member has applied or answered", func(t *mvcc.Totals) *atomic.Int64 { return &t.Txns })
}

func (m *Metrics) applied(a store.Applied) { m.appliedIndex.Set(float64(a.Position.Index)) }

// status updates the gauges of raft's state from s, and counts a new leader. old is nil the first time.
func (m *Metrics) status(old, s *Status) {
	m.committed.Set(float64(s.Index))
	m.hasLeader.Set(oneIf(s.Leader != 0))
	m.isLeader.Set(oneIf(s.Leading))
	m.isLearner.Set(oneIf(s.Learner))
	if old != nil && s.Leader != 0 && old.Leader != s.Leader {
		m.leaderChanges.Inc()
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// leases adds the counts of a batch. Most batches do not concern leases.
func (m *Metrics) leases(c lease.Counts) {
	if c == (lease.Counts{}) {
		return
	}
	m.granted.Add(float64(c.Granted))
	m.renewed.Add(float64(c.Renewed))
	m.revoked.Add(float64(c.Revoked))
	m.expired.Add(float64(c.Expired))
}
