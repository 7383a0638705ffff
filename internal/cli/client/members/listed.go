package members

import (
	"context"
	"fmt"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/holdfastpb"
)

// stillListedNote tells the operator what follows the removal of a member that --peers lists.
const stillListedNote = "Member %x is still in the list of --peers, so it will come back: whenever it runs, it moves its files to removed/ and " +
	"joins with a new id. To remove it for good, take it out of the list on every member, and stop it.\n"

// listedMembers returns the ids of the members that the endpoint's --peers has. An etcd, or a member without a list, has none.
func listedMembers(ctx context.Context, client *clientv3.Client) []uint64 {
	o, _ := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{OnlyListed: true})
	return o.GetListed()
}

// checkListed fails if the cluster uses --peers, and no member's list has one of urls. The leader would never admit a
// member at these peer URLs.
func checkListed(ctx context.Context, client *clientv3.Client, urls []string) error {
	if len(listedMembers(ctx, client)) == 0 {
		return nil
	}
	o, err := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{})
	if err != nil {
		return err
	}
	for _, m := range o.Members {
		if slices.ContainsFunc(m.GetDetails().GetPeers(), func(url string) bool { return slices.Contains(urls, url) }) {
			return nil
		}
	}
	return &cmdline.Error{Code: cmdline.ExitFailed, Err: fmt.Errorf("this cluster uses --peers, and its list does not have %s", strings.Join(urls, ",")),
		Hint: "Stop the old member, replace its address in --peers or --peers-file on every member, and start the new one with that list. It joins by itself."}
}
