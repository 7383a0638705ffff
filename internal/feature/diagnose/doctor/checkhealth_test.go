package doctor

import (
	"strings"
	"testing"
)

// TestHealthOfMembers checks what the doctor makes of the members' own view of their disks, links and latencies.
func TestHealthOfMembers(t *testing.T) {
	summary := func(metrics ...string) *Summary {
		c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3, running: true}}
		o := c.overview(c[0])
		for i, text := range metrics {
			o.Members[i].Metrics = text
		}
		return Summarize(o, nil)
	}
	const stalled = "The member m2 cannot serve: its disk does not finish writes to the log."
	s := summary("", `holdfast_health_fault{fault="log-stalled"} 1`)
	expect(t, s.Findings, "member-stalled", stalled)
	if s.Verdict.Health != Degraded || s.Verdict.Sentence != stalled || s.Members[1].Stalled != "log-stalled" {
		t.Errorf("a stalled log: %+v, %+v", s.Verdict, s.Members[1])
	}
	s = summary("", `holdfast_health_fault{fault="log-stalled"} 1`, `holdfast_health_fault{fault="log-stalled"} 1`)
	if s.Verdict.Health != Unavailable || s.Verdict.Sentence != stalled+" Too few voting members are left: nothing can be written." {
		t.Errorf("two stalled logs: %+v", s.Verdict)
	}
	expect(t, summary("", `holdfast_health_fault{fault="disk-full"} 1`).Findings, "member-disk-full",
		"The disk of the member m2 has run out of space or inodes (its free space is unknown).")
	// A member without keys may wait because another voter is down.
	v := summary("", `holdfast_health_fault{fault="no-keys"} 1`).Verdict
	if len(v.Steps) == 0 || !strings.Contains(v.Steps[0].Text, "start those that are down") {
		t.Errorf("a member without keys: %+v", v)
	}

	const lost2, lost3 = `holdfast_peer_link_lost{To="2"} 1`, `holdfast_peer_link_lost{To="3"} 1`
	expect(t, summary("", lost3, lost2).Findings, "link-cut", "The link between m2 and m3 does not work.")
	expect(t, summary(lost3, lost3, lost2+"\n"+`holdfast_peer_link_lost{To="1"} 1`).Findings, "link-cut", "The link between m3 and each of m1 and m2 does not work.")
	absent(t, summary("", lost3).Findings, "link-cut") // m3 has just started

	const foreign = "\nholdfast_peer_foreign{To=\"1\"} 1\nholdfast_peer_foreign{To=\"2\"} 1"
	s = summary("", lost3, lost2+foreign)
	expect(t, s.Findings, "foreign-peer", "There are two clusters, and clients may write to both: m3 belongs to another cluster than m1 and m2.")
	absent(t, s.Findings, "link-cut")
	if s.Verdict.Finding != "foreign-peer" {
		t.Errorf("two foundings: %+v", s.Verdict)
	}

	const slowOnce = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.512\"} 5000\nholdfast_recent_log_sync_observations 200\n"
	absent(t, summary(slowOnce+"holdfast_recent_log_sync_p99_seconds 0.002").Findings, "slow-sync")
	if s := summary(slowOnce + "holdfast_recent_log_sync_p99_seconds 0.256"); s.Verdict.Finding != "slow-sync" {
		t.Errorf("a disk that is slow now: %+v", s.Verdict)
	}
}

// A member of the other cluster that has never published its name in this one is told by its address.
func TestForeignPeerWithoutName(t *testing.T) {
	c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3}}
	o := c.overview(c[0])
	o.Members[0].Metrics = `holdfast_peer_foreign{To="3"} 1`
	o.Members[2].Member.Name, o.Members[2].Member.PeerUrls = "", []string{"http://third:2380"}
	expect(t, Summarize(o, nil).Findings, "foreign-peer",
		"There are two clusters, and clients may write to both: m1 belongs to another cluster than http://third:2380.")
}
