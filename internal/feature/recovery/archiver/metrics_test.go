package archiver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	dto "github.com/prometheus/client_model/go"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
)

// A member that no longer leads stops reporting a failed trial restore, because it will not see the next one.
func TestFollowerForgetsFailedTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, members := nodetest.StartCluster(t, 3, defaultTicks)
		follower := members[0]
		if follower == nodetest.Leader(t, members) {
			follower = members[1]
		}
		r := begin(t, follower, vfs.NewMem(), func(c *Config) { c.Integrity = several{} })
		defer r.stop()
		metrics := r.archiver.Metrics
		metrics.setRestoreTest(archive.RestoreTest{Time: time.Now(), Failure: "found while this member led"})
		if got := metrics.RestoreTestFailure(); got != "found while this member led" {
			t.Errorf("the reason is %q", got)
		}
		pass(10 * time.Second)
		var failed dto.Metric
		check(t, metrics.restoreTestFailed.Write(&failed))
		if failed.GetGauge().GetValue() != 0 {
			t.Error("the follower still reports the failure")
		}
	})
}
