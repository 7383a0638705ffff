package doctor

import (
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/cluster/health"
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

// diskIsFull reports whether the member's disk has no room for writes. An idle member has no fault yet.
func (m *endpointState) diskIsFull() bool {
	free, known := m.metrics.get("holdfast_disk_free_bytes")
	return m.fault() == health.DiskFull || known && free < m.metrics.value("holdfast_setting", "name", "min-free-bytes")
}

const adviceRoomToReclaim = "Free {room} on the member's disk, or enlarge it. " +
	"The member needs that room to remove compacted data, and then does so by itself."

// missingRoom returns how much disk space the member lacks to free its garbage, rounded up. It is empty if none.
func (m *endpointState) missingRoom() string {
	missing := int64(m.metrics.value("holdfast_reclaim_missing_bytes"))
	if missing <= 0 {
		return ""
	}
	_, enough := roundFigures(missing)
	return shell.Size(enough)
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
