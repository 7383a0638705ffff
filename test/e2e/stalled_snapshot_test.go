package e2e

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/testkit/servertest"
)

// TestStalledSnapshotGoesIntegration checks that the temporary file of a snapshot is removed if the client
// does not read it within the time limit.
func TestStalledSnapshotGoesIntegration(t *testing.T) {
	t.Parallel()
	server := servertest.Start(t, "--view-max-age=1s")
	client := connectAs(t, server.Endpoint(), "", "")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, key := range []string{"a", "b", "c", "d"} {
		if _, err := client.Put(ctx, key, strings.Repeat("v", 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	s, err := pb.NewMaintenanceClient(client.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	if err == nil {
		_, err = s.Recv() // read only the first message
	}
	if err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(waitTimeout)
	gone := func() bool {
		left, _ := os.ReadDir(filepath.Join(server.DataDir(), "scratch"))
		return len(left) == 0
	}
	for !gone() {
		if time.Now().After(deadline) {
			t.Fatal("it is still there long after the snapshot was given up")
		}
		time.Sleep(100 * time.Millisecond)
	}
}
