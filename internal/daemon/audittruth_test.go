package daemon_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// auditHas checks that so many lines of the audit files have a text, and that the files are whole.
func auditHas(t *testing.T, path, text string, want int) {
	t.Helper()
	if lines := strings.Join(audited(t, path), "\n"); strings.Count(lines, text) != want {
		t.Errorf("%q is not there %d times:\n%s", text, want, lines)
	}
	var checker auditlog.Checker
	if err := checker.CheckPath(path); err != nil || checker.Repeated > 0 {
		t.Errorf("%d lines are repeated, %v", checker.Repeated, err)
	}
}

// An audit file that outlives its member's disk has each change once. If no other member has kept the changelog
// meanwhile, it says that changes are missing (auditor.D1).
func TestAuditAfterNewDisk(t *testing.T) {
	for _, auditors := range []int{2, 1} {
		membertest.RunVirtual(t, fmt.Sprint(auditors, " auditors"), func(t *testing.T) {
			c := membertest.NewCluster(t, 3)
			for _, m := range c.Members[:auditors] {
				m.Config.AuditLog = filepath.Join(t.TempDir(), "audit.log")
			}
			c.Start(c.Members...)
			lost, client := c.Members[0], c.Client(c.Members[2])
			id, path := lost.ID(), lost.Config.AuditLog
			time.Sleep(6 * time.Second)
			c.Put(client, "before", "1")
			appears(t, path, `"before"`)
			lost.Stop()
			c.Eventually("removal", func(ctx context.Context) error { return servertest.RemoveMember(ctx, client, id) })
			c.Put(client, "meanwhile", "1")
			next := c.Add("next")
			c.Eventually("addition", func(ctx context.Context) error {
				_, err := client.MemberAdd(ctx, []string{"http://" + next.PeerAddress})
				return err
			})
			peers := membertest.InitialCluster(c.Others(lost)...)
			c.Configure(next, peers, "--initial-cluster-state=existing", "--audit-log="+path)
			c.Start(next)
			next.Kill()
			c.Start(next)
			time.Sleep(3 * time.Second)
			c.Put(client, "after", "1")
			appears(t, path, `"after"`)
			auditHas(t, path, `"before"`, 1)
			auditHas(t, path, `"meanwhile"`, auditors-1)
			if text, _ := os.ReadFile(path); strings.Contains(string(text), auditlog.MethodGap) != (auditors == 1) {
				t.Errorf("the gaps are wrong:\n%s", text)
			}
		})
	}
}

// A new cluster may have the id and the log indexes of the one that wrote the file before. None of its changes is lost.
func TestAuditOfNewClusterWithSameID(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		c := membertest.NewCluster(t, 1, "--audit-log="+path)
		m := c.Members[0]
		for _, puts := range []int{5, 20, 2} {
			m.FS = vfs.NewCrashableMem()
			c.Start(m)
			for client := c.Client(m); puts > 0; puts-- {
				c.Put(client, "key", "1")
			}
			m.Stop()
			time.Sleep(time.Second)
		}
		auditHas(t, path, `"key"`, 27)
	})
}

// After a rollback of the disk the log reuses indexes that the audit file has. Their new changes get lines too.
func TestAuditAfterRollback(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit.log")
		c := membertest.NewCluster(t, 1, "--audit-log="+path)
		m := c.Members[0]
		c.Start(m)
		m.Stop()
		image := m.FS.(*vfs.MemFS)
		for _, puts := range []int{20, 2, 10} {
			time.Sleep(time.Second)
			m.FS = image.CrashClone(vfs.CrashCloneCfg{})
			c.Start(m)
			for client := c.Client(m); puts > 0; puts-- {
				c.Put(client, "key", "1")
			}
			m.Stop()
		}
		auditHas(t, path, `"key"`, 32)
	})
}

// Snapshots, backups and moves of the leader get one line, also without a quorum, and if the member stops at once.
func TestAuditOfOperations(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, path := membertest.NewCluster(t, 3), filepath.Join(t.TempDir(), "audit.log")
		do := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		asked := c.Members[1]
		c.Members[0].Config.AuditLog, asked.FS, asked.Config.DataDir = path, vfs.Default, t.TempDir()
		c.Start(c.Members...)
		time.Sleep(3 * time.Second)
		conn := c.Client(asked).ActiveConnection()
		do(all(holdfastpb.NewClusterClient(conn).Backup(within(t), &holdfastpb.BackupRequest{})))
		c.Isolate(asked)
		do(all(pb.NewMaintenanceClient(conn).Snapshot(within(t), &pb.SnapshotRequest{})))
		time.Sleep(20 * time.Second)
		c.Net.HealAll()
		appears(t, path, `"Snapshot"`)
		leader := c.Leader()
		do(c.Client(leader).MoveLeader(within(t), c.Others(leader)[0].ID()))
		leader.Stop()
		c.Start(leader)
		appears(t, path, `"MoveLeader"`)
		for _, method := range []string{"Backup [", "Snapshot [", "MoveLeader ["} {
			auditHas(t, path, method, 1)
		}
	})
}
