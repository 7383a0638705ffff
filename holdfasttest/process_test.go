package holdfasttest_test

import (
	"runtime"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/holdfasttest"
)

// A member leaves GOMAXPROCS to its program, also in a compaction, for which the binary adds a thread.
func TestKeepsGOMAXPROCS(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	client := holdfasttest.Start(t).Client
	put, err := client.Put(t.Context(), "key", "value")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Compact(t.Context(), put.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	if got := runtime.GOMAXPROCS(0); got != 3 {
		t.Errorf("GOMAXPROCS was 3, and is %d now", got)
	}
}
