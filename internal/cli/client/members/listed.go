package members

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/holdfastpb"
)

// stillListedNote tells the operator what follows the removal of a member that --peers lists.
const stillListedNote = "Member %x is still in the list of --peers, so it will come back: whenever it runs, it moves its files to removed/ and " +
	"joins with a new id. To remove it for good, take it out of the list on every member, and stop it.\n"

// isListed reports whether the endpoint's --peers has a member. An etcd, or a member without a list, has none.
func isListed(ctx context.Context, client *clientv3.Client, id uint64) bool {
	o, _ := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{OnlyListed: true})
	return slices.Contains(o.GetListed(), id)
}
