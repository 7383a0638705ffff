package e2e

import (
	"net/url"
	"path/filepath"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon"
)

// TestAdvertisesWhereItListens checks that an embedded member advertises the address that it
// listens at, even if the system chooses the port.
func TestAdvertisesWhereItListens(t *testing.T) {
	t.Parallel()
	c := daemon.DefaultConfig()
	c.Name = "embedded"
	c.DataDir = filepath.Join(t.TempDir(), "data")
	c.ListenClientURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	m, err := daemon.Start(t.Context(), c, daemon.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	client, err := clientv3.New(clientv3.Config{Endpoints: m.ClientEndpoints()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := client.Endpoints(); len(got) != 1 || got[0] != m.ClientEndpoints()[0] {
		t.Errorf("after a sync the client speaks to %s, and the member listens at %s", got, m.ClientEndpoints())
	}
}
