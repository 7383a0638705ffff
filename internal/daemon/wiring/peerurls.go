package wiring

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
	"holdfast/internal/state/member"
)

// defaultPeerURL is the default of --initial-advertise-peer-urls. That setting may be left out after the first start.
const defaultPeerURL = "http://localhost:2380"

// peerURLWarning returns advice if a member starts with other peer URLs than the cluster has recorded, and
// "" otherwise. The other members continue to use the recorded URLs, and without the advice nothing
// would explain why they cannot reach this one.
func peerURLWarning(id ident.MemberID, everyone []member.Member, advertised []string) string {
	i := slices.IndexFunc(everyone, func(m member.Member) bool { return m.ID == id && !m.Removed })
	if i < 0 || slices.Equal(advertised, []string{defaultPeerURL}) {
		return ""
	}
	known, now := slices.Sorted(slices.Values(everyone[i].PeerURLs)), slices.Sorted(slices.Values(advertised))
	if len(known) == 0 || slices.Equal(known, now) {
		return ""
	}
	return fmt.Sprintf("as far as this member knows, the cluster lists it at %s, but --initial-advertise-peer-urls is %s: the other members cannot reach it "+
		"there until you run \"%s\" at another member's endpoint",
		strings.Join(known, ","), strings.Join(now, ","), shell.Command("holdfast", "member", "update", id.String(), "--peer-urls="+strings.Join(now, ",")))
}
