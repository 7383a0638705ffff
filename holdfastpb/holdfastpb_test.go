package holdfastpb_test

import (
	"testing"

	"holdfast/holdfastpb"
	"holdfast/holdfasttest"
)

// A program can call both services without an internal package.
func TestClients(t *testing.T) {
	ctx, client := t.Context(), holdfasttest.Start(t).Client
	for _, value := range []string{"old", "new"} {
		if _, err := client.Put(ctx, "key", value); err != nil {
			t.Fatal(err)
		}
	}
	history := holdfastpb.NewHistoryClient(client.ActiveConnection())
	versions, err := history.Versions(ctx, &holdfastpb.VersionsRequest{Key: []byte("key"), Values: true})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := versions.Recv(); err != nil || len(r.Versions) != 2 || string(r.Versions[1].Value) != "old" {
		t.Errorf("the versions are %v, %v", r, err)
	}

	if _, err := client.Grant(ctx, 600); err != nil {
		t.Fatal(err)
	}
	browse := holdfastpb.NewBrowseClient(client.ActiveConnection())
	if r, err := browse.Leases(ctx, &holdfastpb.LeasesRequest{Order: holdfastpb.LeasesRequest_ID}); err != nil || r.All != 1 {
		t.Errorf("the leases are %v, %v", r, err)
	}
}
