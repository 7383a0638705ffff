package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/lib/shell"
	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/servertest"
)

// restoreArguments returns the arguments with which a runbook for etcd restores the file s.db for a member.
func restoreArguments(m *launch.Member) string {
	return shell.Command("s.db", "--data-dir", m.Dir, "--name", m.Name, "--initial-cluster", m.InitialCluster,
		"--initial-advertise-peer-urls", m.PeerURL())
}

// A runbook's "etcdctl snapshot restore" and "status" print the lines that bring the cluster back.
func TestRunbookForEtcdctlIntegration(t *testing.T) {
	inShapes(t, func(c *advisedCluster) {
		c.must(os.Symlink(servertest.Binary(c.t), filepath.Join(c.shell.bin, "etcdctl")))
		follow := func(line string) string {
			printed := c.script("! " + line)
			c.mustLack(printed, "endpoints", "hidden")
			return c.types(c.take(printed, `(?m)^  (holdfast snapshot .*)`))
		}
		c.types("holdfast snapshot save s.db")
		c.stop(c.Members...)
		c.moveAway(c.Members...)
		connected := "etcdctl --endpoints " + c.Members[0].ClientURL() + " --user=root:hidden "
		c.take(follow(connected+"-w json snapshot status s.db"), `"revision":26`)
		c.take(follow("etcdctl --data-dir drill snapshot restore s.db"), "--data-dir drill")
		c.take(follow("etcdctl snapshot restore s.db"), "Made default.etcd") // where etcd looks for it
		c.take(follow("etcdctl snapshot restore s.db --name m1 --initial-cluster m1=http://localhost:2380"), "Made m1.etcd")
		c.take(c.script("etcdctl snapshot restore --help"), "holdfast snapshot restore --help\n")
		for _, m := range c.Members {
			follow(connected + "snapshot restore " + restoreArguments(m))
		}
		c.start(c.Members...)
	}, threeByHand)
}

// etcd's own tool has restored three members. Both refusals of such a directory lead to a cluster of three.
func TestRemedyRestoreSnapshotIntegration(t *testing.T) {
	etcdctl, err := exec.LookPath("etcdctl")
	if err != nil {
		t.Skip(launch.NeedsDebianEtcd)
	}
	inShapes(t, func(c *advisedCluster) {
		c.types("holdfast snapshot save s.db")
		c.stop(c.Members...)
		c.moveAway(c.Members...)
		for _, m := range c.Members {
			c.types(etcdctl + " snapshot restore " + restoreArguments(m))
			command := c.commandIn(c.stepsOf(remedy.RestoreSnapshot, c.refusal(m)))
			flags := m.Flags
			m.Flags = append([]string{"--import-etcd"}, flags...)
			refusal := c.refusal(m)
			m.Flags = flags
			c.take(refusal, "not the only one")
			c.stepsOf(remedy.RestoreSnapshot, refusal)
			c.take(c.script("! holdfast doctor -w json --data-dir="+shell.Quote(m.Dir)), "has just restored")
			c.take(c.script("! "+command+" "+restoreArguments(m)), "name another, or move it away")
			c.moveAway(m)
			c.types(command + " " + restoreArguments(m))
		}
		c.start(c.Members...)
	}, threeByHand)
}
