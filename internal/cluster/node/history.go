package node

import (
	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// This file gives package leadertask the facts for compacting a cluster that has no retention setting.

// historyReport returns what this member tells the others about that.
func (m *monitor) historyReport(v space.Verdict) health.History {
	return health.History{
		Unset: m.settings.RetentionUnset(), LeastGain: v.LeastGain, Audited: ident.Revision(m.audited.Load()),
	}
}

// HistoryReports is health.Monitor.History.
func (n *Node) HistoryReports() health.History {
	n.monitor.mu.Lock()
	defer n.monitor.mu.Unlock()
	return n.monitor.mu.health.History()
}

// OlderHalf is mvcc.Store.OlderHalf for the current store.
func (n *Node) OlderHalf(limit ident.Revision) (mvcc.Gain, error) {
	h, err := n.Hold()
	if err != nil {
		return mvcc.Gain{}, err
	}
	defer h.Release()
	return h.KV.OlderHalf(limit)
}

// KeepNames says that the audit file has all changes up to a revision. Sweeps keep the names of the keys that have
// changed since, also in a store that replaces this one. 0 keeps nothing.
func (n *Node) KeepNames(audited ident.Revision) {
	n.monitor.audited.Store(int64(audited))
	n.current.Load().KV.Retain(mvcc.ForAudit, audited)
}

// namesBytes is mvcc.Store.NamesBytes for the metrics, which have no way to report a failure.
func (n *Node) namesBytes() int64 {
	h, err := n.Hold()
	if err != nil {
		return 0
	}
	defer h.Release()
	bytes, _ := h.KV.NamesBytes()
	return bytes
}
