package daemon

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	settingDesc = prometheus.NewDesc("holdfast_setting",
		"The value of a tuning setting: durations in seconds, sizes in bytes, switches as 1 or 0.", []string{"name"}, nil)
	freeDesc   = prometheus.NewDesc("holdfast_disk_free_bytes", "Free bytes on the file system of the data directory.", nil, nil)
	totalDesc  = prometheus.NewDesc("holdfast_disk_total_bytes", "Size in bytes of the file system of the data directory.", nil, nil)
	offsetDesc = prometheus.NewDesc("holdfast_peer_clock_offset_seconds",
		"How far the wall clock of a peer is ahead of this member's.", []string{"To"}, nil)
	detourDesc = prometheus.NewDesc("holdfast_peer_detour",
		"1 for a peer that does not answer at its peer URLs and is reached over connections that it opens, else 0.", []string{"To"}, nil)
	versionDesc   = prometheus.NewDesc("holdfast_machine_version", "The machine version of the cluster.", nil, nil)
	supportedDesc = prometheus.NewDesc("holdfast_machine_version_supported",
		"The newest machine version that all members support; 0 while one is not connected or the cluster waits for its first version.", nil, nil)
)

// memberCollector collects the metrics that "holdfast doctor" needs and etcd does not have. It reads the
// disk usage and the state of the connections at each request.
type memberCollector struct{ m *Member }

func (f memberCollector) Describe(out chan<- *prometheus.Desc) {
	out <- settingDesc
	out <- freeDesc
	out <- totalDesc
	out <- offsetDesc
	out <- detourDesc
	out <- versionDesc
	out <- supportedDesc
}

// Collect reports settings, disk space, the peers' connections and clocks, and the machine version: the version of the
// replicated state machine that the cluster has agreed on.
func (f memberCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	c := &f.m.config
	flag := func(on bool) float64 {
		if on {
			return 1
		}
		return 0
	}
	gauge(settingDesc, c.ElectionTimeout.Seconds(), "election-timeout")
	gauge(settingDesc, c.HeartbeatInterval.Seconds(), "heartbeat-interval")
	gauge(settingDesc, flag(c.UnsafeNoFsync), "unsafe-no-fsync")
	gauge(settingDesc, flag(c.AutoCompactionRetention != "0" && c.AutoCompactionRetention != "" || c.AutoCompactionRetentionRevisions > 0), "auto-compaction")
	gauge(settingDesc, float64(f.m.node.MinFreeBytes), "min-free-bytes")
	begun := !f.m.core.Versions().New()
	versions := f.m.core.Versions().Status()
	gauge(versionDesc, float64(versions.Current))
	gauge(supportedDesc, flag(begun)*float64(versions.Supported()))
	if usage, err := f.m.fs.GetDiskUsage(c.DataDir); err == nil {
		gauge(freeDesc, float64(usage.AvailBytes))
		gauge(totalDesc, float64(usage.TotalBytes))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	members, err := f.m.node.Members(ctx, false)
	if err != nil {
		return
	}
	for _, peer := range members {
		if peer.ID != f.m.node.MemberID() {
			gauge(detourDesc, flag(f.m.transport.UsesReverseConns(peer.ID)), peer.ID.String())
		}
		if offset, _, ok := f.m.transport.ClockOffset(peer.ID); ok {
			gauge(offsetDesc, offset.Seconds(), peer.ID.String())
		}
	}
}
