package daemon

import (
	"os"
	"runtime"
	"strings"

	"holdfast/internal/api/server"
	"holdfast/internal/config"
	"holdfast/internal/feature/recovery/backupsource"
	"holdfast/internal/lib/filelimit"
	"holdfast/internal/lib/logqueue"
	"holdfast/internal/lib/metric"
)

// reportFacts reports facts about the member, such as its id, versions and limits.
// quota is the value that Status reports.
func (m *Member) reportFacts(r metric.Report, quota int64) {
	id := m.core.Dir().Identity()
	r.Gauge("etcd_server_version", "Which version of etcd's API is served; 1 for the label server_version.", 1, "server_version", server.EtcdVersion)
	r.Gauge("etcd_cluster_version", "Which version all members agree on; 1 for the label cluster_version.", 1, "cluster_version", majorMinor(server.ClusterVersion))
	r.Gauge("etcd_server_go_version", "Which version of Go the program was built with; 1 for the label server_go_version.", 1, "server_go_version", runtime.Version())
	r.Gauge("etcd_server_id", "The member's id in hexadecimal; 1 for the label server_id.", 1, "server_id", id.Member.String())
	r.Gauge("holdfast_version", "Which version of Holdfast runs; 1 for the label version.", 1, "version", server.Version)

	r.Gauge("etcd_server_quota_backend_bytes", "The quota for live data in bytes; -1 if there is no quota.", float64(quota))
	r.Gauge("etcd_debugging_auth_revision", "The auth revision.", float64(m.node.Auth().Snapshot().Revision()))
	r.Gauge("holdfast_simple_tokens", "Simple tokens that the cluster stores, including recently expired ones.",
		float64(m.node.Auth().Tokens()))
	r.Gauge("etcd_disk_defrag_inflight", "Whether a defragmentation is running: always 0, because none is needed.", 0)
	backup := 0.0
	// without a backup, last is zero and BackupTime finds nothing
	last, _, _ := backupsource.Last(m.node, false)
	if at, ok := m.services.Cluster.BackupTime(last.Mark); ok {
		backup = float64(at.UnixMilli()) / 1000
	}
	r.Gauge("holdfast_backup_time_seconds",
		"When the cluster's last backup was stored, in seconds since 1970; 0 unless the client has used this member.",
		backup)
	files, _ := os.ReadDir("/proc/self/fd") // none on a system without /proc
	r.Gauge("os_fd_used", "Open files of the process.", float64(len(files)))
	r.Gauge("os_fd_limit", "How many files the process may have open.", float64(filelimit.Total()))
	r.Counter("holdfast_log_lines_dropped_total", "Log lines that were dropped because the log's reader or disk did not take them.",
		float64(logqueue.Dropped()))

	for _, g := range config.Gates() {
		r.Gauge("etcd_server_feature_enabled", "Whether a feature gate is on: 1 or 0.", metric.Bool(m.config.Enabled(g.Name)), "name", g.Name, "stage", g.Stage)
	}
}

func majorMinor(version string) string {
	return version[:strings.LastIndexByte(version, '.')]
}
