package survey

import (
	"context"

	"holdfast/internal/lib/ident"
)

// Locate returns at which of the peer URLs in the settings each other member of this one's cluster runs. own is the
// identity of this member. A member that answers at several URLs is returned with all of them.
func Locate(ctx context.Context, network Network, own Identity, s Settings) map[ident.MemberID][]string {
	found := map[ident.MemberID][]string{}
	for _, a := range Ask(ctx, network, Directory{Identity: own}, Settings{URLs: s.URLs, Peers: s.Peers}) {
		isPeer := a.Err == nil && a.Member != 0 && a.Member != own.Member
		if id := ident.MemberID(a.Member); isPeer && together(own, a.Identity) {
			found[id] = append(found[id], a.From)
		}
	}
	return found
}
