package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/space"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/forecast"
	"holdfast/internal/lib/shell"
)

// timeLeft returns when the member expects to reach a limit, "disk" or "quota". It reports false if no end is in sight.
func (m *endpointState) timeLeft(limit string) (time.Duration, bool) {
	seconds, known := m.metrics.get("holdfast_space_left_seconds", "limit", limit)
	return time.Duration(seconds) * time.Second, known && seconds < forecast.Horizon.Seconds()
}

func (m *endpointState) hasNoSpaceAlarm() bool {
	return slices.ContainsFunc(m.alarms, func(a *pb.AlarmMember) bool { return a.Alarm == pb.AlarmType_NOSPACE })
}

// space returns the member's verdict about its space. etcd and releases up to 0.6.0 report none, so the same rule is
// applied to the facts that they do report. ownAlarm says that NOSPACE is raised for the member.
func (m *endpointState) space(ownAlarm bool) space.Verdict {
	bytes := func(name string, pair ...string) int64 { return int64(m.metrics.value(name, pair...)) }
	free, known := m.metrics.get("holdfast_disk_free_bytes")
	status := (*pb.StatusResponse)(m.status) // it may be nil
	reason := fmt.Sprint(status.GetErrors())
	v := space.Decide(&space.Facts{
		Disk: &space.Disk{
			Known: known, Free: int64(free), Reserve: bytes("holdfast_setting", "name", "min-free-bytes"),
			NoInodes: strings.Contains(reason, "inodes"), WasFull: ownAlarm,
			Deletion: bytes("holdfast_space_set_aside_bytes"), Counted: true, Covered: true,
		},
		LogBlocked: strings.Contains(reason, "--wal-dir"),
		Quota:      status.GetDbSizeQuota(), Live: m.liveBytes(), Alarmed: ownAlarm, OwnAlarm: ownAlarm,
	})
	uncovered, reports := m.metrics.get("holdfast_space_uncovered_bytes")
	if !reports {
		return v
	}
	v.Cause, v.Uncovered = space.None, int64(uncovered)
	for _, cause := range space.Causes {
		if m.metrics.on("holdfast_space_lacking", "cause", cause.String()) {
			v.Cause = cause
		}
	}
	v.DiskFull = v.Cause != space.None && v.Cause != space.NoQuota
	return v
}

// diskIsFull reports whether the member's disk has no room for writes. An idle member has no fault yet.
func (m *endpointState) diskIsFull() bool {
	return m.fault() == health.DiskFull || m.space(false).DiskFull
}

// The member may have missed more than fits. The others then cannot free its disk, and it cannot give them a quorum.
const adviceMemberDiskFull = "Free space on the disk of its data directory and of --wal-dir, or enlarge it. " +
	"The member then catches up by itself, for which it may need room for a second store. " +
	"Then check again: \"holdfast status\".\n" +
	"If other members are down, start them. They can have a quorum without this member.\n" +
	"If the disk cannot grow, delete keys and compact while the others have a quorum. " +
	"Then replace this member by an empty one, because it applies no deletions."

const adviceRoomToDelete = "A large deletion can stop the member {member} until you free {missing} on its disk, " +
	"or enlarge it. If you cannot, delete in small parts, and compact after each."

// checkDeletions reports a disk that has no room to delete all keys, and the leases that wait for that room.
func (f *facts) checkDeletions(r *findingList, m *endpointState) {
	if leases := int64(m.metrics.value("holdfast_leases_postponed")); leases > 0 {
		r.add("expiry-postponed", "leases", shell.Count(leases, "expired lease"))
	}
	if v := m.space(false); v.Uncovered > 0 {
		r.add("no-room-to-delete", "member", f.nameAt(m), "missing", sizeAtLeast(v.Uncovered))
	}
}

// sizeAtLeast prints a size, rounded up.
func sizeAtLeast(bytes int64) string {
	_, enough := roundFigures(bytes)
	return shell.Size(enough)
}

const adviceRoomToReclaim = "Free {room} on the member's disk, or enlarge it. " +
	"The member needs that room to remove compacted data, and then does so by itself."

// missingRoom returns how much disk space the member lacks to free its garbage, rounded up. It is empty if none.
func (m *endpointState) missingRoom() string {
	missing := int64(m.metrics.value("holdfast_reclaim_missing_bytes"))
	if missing <= 0 {
		return ""
	}
	return sizeAtLeast(missing)
}

// checkReclaiming reports a member that cannot free its garbage.
func (f *facts) checkReclaiming(r *findingList, m *endpointState) {
	if room := m.missingRoom(); room != "" {
		r.add("reclaim-blocked", "endpoint", m.endpoint, "room", room)
	}
}

// checkForecast reports space that will run out. Once it has, other findings say so.
func (f *facts) checkForecast(r *findingList, m *endpointState) {
	for _, limit := range []string{"disk", "quota"} {
		if limit == "quota" && f.observes(m.id) {
			continue // it has none
		}
		if left, ends := m.timeLeft(limit); ends && left > 0 && !m.hasNoSpaceAlarm() {
			r.add(limit+"-filling", "endpoint", m.endpoint, "time", formatDuration(left))
		}
	}
}

// shortOfQuota reports whether a member is near its quota, or expects to reach it.
func (f *facts) shortOfQuota(m *endpointState) bool {
	_, ends := m.timeLeft("quota")
	quota := m.status.DbSizeQuota
	return ends || quota > 0 && float64(m.liveBytes()) > f.limits.QuotaShare*float64(quota)
}

func (f *facts) shortOfSpace(m *endpointState) bool {
	_, ends := m.timeLeft("disk")
	return ends || m.hasNoSpaceAlarm() || f.shortOfQuota(m)
}

// askGrowth asks which keys grow, if a member is short of space. etcd and older releases cannot tell.
func (f *facts) askGrowth(ctx context.Context, o *Options) {
	members := f.askable()
	if len(members) == 0 || !slices.ContainsFunc(f.responding(), f.shortOfSpace) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	client := holdfastpb.NewOverviewClient(members[0].client.ActiveConnection())
	answer, err := client.Get(ctx, &holdfastpb.OverviewRequest{OnlyGrowth: true})
	if err != nil {
		return
	}
	growth, whole := answer.StoredGrowth, members[0].status.DbSize
	if slices.ContainsFunc(f.responding(), f.shortOfQuota) {
		growth, whole = answer.LiveGrowth, members[0].liveBytes() // the quota does not count history
	}
	// Some keys always grow. They are not to blame if the leak has stopped, or if another program fills the disk.
	if growth.GetBytes() > max(whole/1000, minGrowth) {
		f.growth = growth
	}
}

// minGrowth is the number of bytes up to which the growth of a prefix is not reported.
const minGrowth = 64 << 10

// checkGrowth reports what askGrowth has found.
func (f *facts) checkGrowth(r *findingList) {
	if f.growth != nil {
		r.add("growing-prefix", "prefix", string(f.growth.Name), "size", shell.Size(f.growth.Bytes))
	}
}
