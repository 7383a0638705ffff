package doctor

import "holdfast/internal/lib/shell"

// Pinned space is mentioned from minPinnedBytes, if it is one part in pinnedShare of the store. It is no finding,
// because each backup under load pins some.
const (
	minPinnedBytes = 1 << 20
	pinnedShare    = 10
)

const advicePinned = "A backup, a slow read or an archive that is behind keeps {pinned} of compacted data. " +
	"Let it finish or end it, or free space on the member's disk." + adviceAlarmClears

// pinnedBytes returns the space that readers pin at this member, or 0 if it is not worth mentioning.
func (m *endpointState) pinnedBytes() int64 {
	pinned := int64(m.metrics.value("holdfast_pinned_bytes"))
	if pinned < max(minPinnedBytes, m.status.DbSize/pinnedShare) {
		return 0
	}
	return pinned
}

// describePinned says which members cannot free disk space because of their readers. It is empty if there are none.
func describePinned(members []*endpointState) string {
	var places []string
	for _, m := range members {
		if pinned := m.pinnedBytes(); pinned > 0 {
			places = append(places, shell.Size(pinned)+" on "+m.endpoint)
		}
	}
	if len(places) == 0 {
		return ""
	}
	return enumerate(places) + "; it is freed when backups and slow reads have ended, and the archive has caught up"
}
