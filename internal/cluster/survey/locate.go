package survey

import (
	"context"

	"holdfast/internal/lib/ident"
)

// Locate returns at which of the peer URLs in the settings each other member of this one's cluster runs. own is the
// identity of this member. A member that answers at several URLs is returned with all of them. failures says
// why URLs have not answered.
func Locate(ctx context.Context, network Network, own Identity, s Settings) (
	found map[ident.MemberID][]string, failures string,
) {
	found = map[ident.MemberID][]string{}
	answers := askMore(ctx, network, longSilence, nil, without(s.Peers, s.URLs))
	for _, a := range answers {
		isPeer := a.Err == nil && a.Member != 0 && a.Member != own.Member
		if id := ident.MemberID(a.Member); isPeer && together(own, a.Identity) {
			found[id] = append(found[id], a.From)
		}
	}
	return found, describe(filter(answers, func(a Answer) bool { return a.Err != nil }))
}
