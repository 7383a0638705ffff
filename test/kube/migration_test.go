package kube

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestMigration runs two apiservers with a Holdfast that follows an etcd. Holdfast takes over, and then gives
// the keys back. The apiservers are not restarted and notice nothing: K1 to K7 hold.
func TestMigration(t *testing.T) {
	binary, etcd := holdfast(t), startEtcd(t)
	s := startHoldfast(t, binary, "--follow", etcd.endpoint)
	follow := func(args ...string) {
		t.Helper()
		common := []string{"follow", "--endpoints", s.endpoint, "--command-timeout=1m"}
		said, err := limitedCommand(t, binary, append(common, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("holdfast follow %s: %v\n%s", strings.Join(args, " "), err, said)
		}
		t.Logf("%s", said)
	}
	// An etcd repeats about a thousand changes a second, and needs those since the cut-over.
	slower := slices.Clone(resources)
	for i := range slower {
		slower[i].Pause = max(20*slower[i].Pause, 100*time.Millisecond)
	}
	const compaction = 4 * time.Second
	apiservers(t, s, slower, compaction, func(working context.Context) (extended time.Duration) {
		pause(working, compaction)
		began := time.Now()
		follow("cutover", "--force", "--max-hold=10s")
		follow("return", "--to", etcd.endpoint, "--max-hold=10s")
		// Both commands renew the leases, so a lease can begin anew at the end of the return.
		extended = time.Since(began)
		pause(working, 2*compaction)
		return extended
	})
	follow("verify")
}
