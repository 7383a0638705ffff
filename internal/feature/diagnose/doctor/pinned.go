package doctor

import "holdfast/internal/lib/shell"

// Pinned space is mentioned from minPinnedBytes, if it is one part in pinnedShare of the store. It is no finding,
// because each backup under load pins some.
const (
	minPinnedBytes = 1 << 20
	pinnedShare    = 10
)

// describePinned says which members cannot free disk space because of their readers. It is empty if there are none.
func describePinned(members []*endpointState) string {
	var places []string
	for _, m := range members {
		pinned := int64(m.metrics.value("holdfast_pinned_bytes"))
		if pinned >= max(minPinnedBytes, m.status.DbSize/pinnedShare) {
			places = append(places, shell.Size(pinned)+" on "+m.endpoint)
		}
	}
	if len(places) == 0 {
		return ""
	}
	return enumerate(places) + "; it is freed when backups and slow reads have ended, and the archive has caught up"
}
