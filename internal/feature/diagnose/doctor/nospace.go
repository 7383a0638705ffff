package doctor

import (
	"fmt"

	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/shell"
)

const adviceSetAside = "Of the free space, {aside} are set aside for deleting the keys. " +
	"Each deletion releases its part."

// addNoSpace adds the finding for the alarm NOSPACE of a member, with the way out that fits its cause.
func (f *facts) addNoSpace(r *findingList, id uint64) {
	advice, pairs := "", []string{"member", f.nameByID(id)}
	if m := f.stateOf(id); m != nil {
		v, live, quota := m.space(true), m.liveBytes(), m.status.DbSizeQuota
		// Each figure is rounded to its safe side, so that an operator who just meets it ends the alarm.
		target, _ := roundFigures(space.QuotaTarget(quota))
		pairs = append(pairs, "live", shell.Size(live), "quota", shell.Size(quota),
			"target", shell.Size(max(target, 0)), "needed", sizeAtLeast((live+6)/7*8),
			"revision", fmt.Sprint(m.status.Header.Revision), "missing", sizeAtLeast(v.Uncovered),
			"aside", shell.Size(v.SetAside), "room", m.missingRoom(), "pinned", shell.Size(m.pinnedBytes()))
		if advice = m.wayOut(v); v.Uncovered > 0 {
			advice += "\n" + adviceRoomToDelete
		} else if v.Cause == space.NoDiskSpace && v.SetAside > v.Remainder {
			advice += "\n" + adviceSetAside
		}
	} else if len(f.members) > 0 && f.member(id) == nil {
		advice = adviceDisarm
	}
	r.addAdvised("alarm-no-space", advice, pairs...)
}

// wayOut returns the advice for a member that has raised NOSPACE, and whose verdict is v.
func (m *endpointState) wayOut(v space.Verdict) string {
	quota := m.status.DbSizeQuota
	reserve := int64(m.metrics.value("holdfast_setting", "name", "min-free-bytes"))
	hasHistory := m.status.Header.Revision > int64(m.metrics.value("etcd_debugging_mvcc_compact_revision"))
	// The most that a compaction can free. If the files are smaller than the live data, DbSize does not tell.
	history := m.status.DbSize
	if history > m.liveBytes() {
		history -= m.liveBytes()
	}
	switch {
	case quota > 0 && m.liveBytes() > space.QuotaTarget(quota): // this keeps the alarm, whatever else is lacking
		return adviceQuota
	case v.Cause == space.NoQuota:
		return adviceLargeRequest
	case v.Cause == space.NoInodes || v.Cause == space.NoLogSegment:
		return adviceNoFiles
	case m.missingRoom() != "":
		return adviceRoomToReclaim
	case v.Remainder > 4*reserve: // with less, a shortage returns whenever the log grows
		return adviceHasSpace
	case m.pinnedBytes() > 0:
		return advicePinned
	case !hasHistory || history < v.Missing:
		return adviceNoSpace
	case m.metrics.value("holdfast_setting", "name", "auto-compaction") == 0:
		return adviceHistory + adviceRetention
	}
	return adviceHistory
}
