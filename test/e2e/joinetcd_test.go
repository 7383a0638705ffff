package e2e

import (
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestJoinAnEtcdIntegration checks that a member whose initial cluster lists an etcd refuses to start, and names the ways to move.
func TestJoinAnEtcdIntegration(t *testing.T) {
	t.Parallel()
	etcd := servertest.StartEtcd(t)
	const own = "http://127.0.0.1:1"
	for _, state := range []string{"existing", "new"} {
		mustPrint(t, serveOnce(t, "--data-dir", t.TempDir(), "--name=new", "--initial-advertise-peer-urls="+own,
			"--initial-cluster=new="+own+",old="+etcd.Peer(), "--initial-cluster-state="+state),
			1, "cannot be mixed", "--follow", "holdfast import")
	}
}
