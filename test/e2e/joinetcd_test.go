package e2e

import (
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestJoinAnEtcdIntegration checks that a member whose initial cluster lists an etcd refuses to start, and names the ways to move.
func TestJoinAnEtcdIntegration(t *testing.T) {
	t.Parallel()
	etcd := servertest.StartEtcd(t)
	own := "http://" + servertest.FreeAddress(t)
	for _, state := range []string{"existing", "new"} {
		mustPrint(t, serveOnce(t, "--data-dir", t.TempDir(), "--name=new", "--initial-advertise-peer-urls="+own,
			"--initial-cluster=new="+own+",old="+etcd.Peer(), "--initial-cluster-state="+state),
			1, "cannot be mixed", "--follow", "holdfast import")
	}
}

// TestImportBesideAnEtcd checks that etcd's data, imported for one member, does not serve beside the rest of that etcd.
func TestImportBesideAnEtcd(t *testing.T) {
	t.Parallel()
	etcd, dir := servertest.StartEtcd(t), t.TempDir()
	own := "http://" + servertest.FreeAddress(t)
	member := []string{"--name=new", "--initial-advertise-peer-urls=" + own, "--initial-cluster=new=" + own + ",old=" + etcd.Peer()}
	mustPrint(t, servertest.Run(t, "", "snapshot", "save", dir+"/snapshot", "--endpoints="+etcd.Endpoint()), 0)
	mustPrint(t, servertest.Run(t, "", "import", dir+"/snapshot", "--data-dir="+dir+"/alone"), 0, "a cluster of its own")
	mustPrint(t, servertest.Run(t, "", append([]string{"import", dir + "/snapshot", "--data-dir=" + dir + "/listed"}, member...)...), 0, "Warning: another cluster", "(an etcd)")
	mustPrint(t, serveOnce(t, append(member, "--data-dir="+dir+"/alone")...), 1, "would begin a cluster of its own", "start etcd here again", "REFUSED")
}
