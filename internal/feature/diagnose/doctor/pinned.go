package doctor

// Pinned space is mentioned from minPinnedBytes, if it is one part in pinnedShare of the store. It is no finding,
// because each backup under load pins some.
const (
	minPinnedBytes = 1 << 20
	pinnedShare    = 10
)

// pinnedBytes returns the space that readers pin at this member, or 0 if it is not worth mentioning.
func (m *member) pinnedBytes() int64 {
	pinned := m.metrics.pinned.or(0)
	if pinned < max(minPinnedBytes, m.status.DbSize/pinnedShare) {
		return 0
	}
	return pinned
}

// describePinned says which members cannot free disk space because of their readers. It is empty if there are none.
func describePinned(w renderer, members []*member) string {
	var places []string
	for _, m := range members {
		if pinned := m.pinnedBytes(); pinned > 0 {
			places = append(places, w.write(phrase{size(pinned), " on ", m}))
		}
	}
	if len(places) == 0 {
		return ""
	}
	return enumerate(places) + "; it is freed when backups and slow reads have ended, and the archive has caught up"
}
