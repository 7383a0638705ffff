package daemon

import (
	"strings"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/metric"
)

// reportMetrics reports what "holdfast doctor" needs and etcd does not have: settings, disk space, the peers'
// connections and clocks, and the version of the replicated state machine that the cluster has agreed on.
func (m *Member) reportMetrics(r metric.Report) {
	c := &m.config
	setting := func(name string, value float64) {
		r.Gauge("holdfast_setting", "The value of a tuning setting: durations in seconds, sizes in bytes, switches as 1 or 0.", value, "name", name)
	}
	setting("election-timeout", c.ElectionTimeout.Seconds())
	setting("heartbeat-interval", c.HeartbeatInterval.Seconds())
	setting("unsafe-no-fsync", metric.Bool(c.UnsafeNoFsync))
	setting("auto-compaction", metric.Bool(c.AutoCompactionRetention != "0" && c.AutoCompactionRetention != "" || c.AutoCompactionRetentionRevisions > 0))
	retention, _ := c.Compaction()
	setting("auto-compaction-retention", retention.Seconds())
	r.Gauge("holdfast_compacts_when_short", "1 if the cluster will compact its older history when disk space is short.",
		metric.Bool(m.core.CompactsWhenShort()))
	setting("min-free-bytes", float64(m.node.MinFreeBytes))
	begun := !m.core.Versions().New()
	versions := m.core.Versions().Status()
	r.Gauge("holdfast_machine_version", "The cluster format version.", float64(versions.Current))
	r.Gauge("holdfast_machine_version_supported", "The newest cluster format version that all members support; 0 while one is not connected or the cluster waits for its first version.",
		metric.Bool(begun)*float64(versions.Supported()))
	if usage, err := directory.Usage(m.fs, c.DataDir); err == nil {
		r.Gauge("holdfast_disk_free_bytes", "Free bytes on the file system of the data directory.", float64(usage.AvailBytes))
		r.Gauge("holdfast_disk_total_bytes", "Size in bytes of the file system of the data directory.", float64(usage.TotalBytes))
	}
	if m.outdatedPeerURLs() != nil {
		r.Gauge("holdfast_peer_urls_unrecorded", "1 if the cluster lists this member at other peer URLs than these.",
			1, "urls", strings.Join(m.configuredPeerURLs(), ","))
	}
	if m.core.Restored() {
		r.Gauge("holdfast_restored", "1 if a restore or an import has made this member's data directory.", 1)
	}
	foreign := func(to string, is bool) {
		r.Gauge("holdfast_peer_foreign", "1 for a member id or a listed peer URL at which a member of another cluster answers, else 0.", metric.Bool(is), "To", to)
	}
	urls, _ := m.otherClusters.Load().([]string)
	for _, url := range urls {
		if !m.hasPeerAt(url) { // the operator may have replaced it since the last search
			foreign(url, true)
		}
	}
	for _, peer := range m.node.Replica.Machine().Members() {
		if peer.ID != m.node.MemberID() {
			r.Gauge("holdfast_peer_detour", "1 for a peer that does not answer at its peer URLs and is reached over connections that it opens, else 0.",
				metric.Bool(m.transport.UsesReverseConns(peer.ID)), "To", peer.ID.String())
			foreign(peer.ID.String(), m.transport.IsForeign(peer.ID))
			r.Gauge("holdfast_peer_is_observer", "1 for a peer that is an observer, else 0.",
				metric.Bool(peer.Observer), "To", peer.ID.String())
		}
		if urls := m.node.Peers.Redirected(peer.ID); urls != nil {
			r.Gauge("holdfast_peer_moved", "1 for a peer that --new-addresses has found at these unrecorded URLs.",
				1, "To", peer.ID.String(), "urls", strings.Join(urls, ","))
		}
		if offset, roundTrip, ok := m.transport.ClockOffset(peer.ID); ok {
			r.Gauge("holdfast_peer_clock_offset_seconds", "How far the wall clock of a peer is ahead of this member's.",
				offset.Seconds(), "To", peer.ID.String())
			r.Gauge("holdfast_peer_least_round_trip_seconds", "The shortest round trip of the last probes to a peer.",
				roundTrip.Seconds(), "To", peer.ID.String())
		}
	}
}
