package e2e

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/testkit/launch"
)

// These tests stage the cause of a remedy, and follow what is printed.

// The event's command brings back what the call has deleted, and no job that was finished since.
func TestRemedyUndeleteIntegration(t *testing.T) {
	inAllShapes(t, func(c *advisedCluster) {
		c.types(`holdfast put "/it's mine/job" waiting`)
		c.types(`holdfast del --prefix "/it's mine/config-"`)
		c.types(`holdfast del "/it's mine/job"`)
		incident := c.take(c.types("holdfast events --incidents"), `25 keys .* only if .*`)
		c.types(c.take(c.stepsOf(remedy.Undelete, incident), `Run: (.*)`) + " --yes")
	})
}

// A member that has lost its log says how it gets its data back, in a way that fits its settings.
func TestRemediesForLostFilesIntegration(t *testing.T) {
	inAllShapes(t, func(c *advisedCluster) {
		c.types("holdfast backup backups")
		m := c.Members[c.members-1]
		c.stop(m)
		c.must(os.RemoveAll(filepath.Join(m.Dir, "log")))
		refusal := c.refusal(m)
		c.moveAway(m)
		switch {
		case c.members == 1:
			c.mustLack(refusal, "empty data directory")
			c.types(c.commandIn(c.stepsOf(remedy.Restore, refusal), "SOURCE", "backups", "DIRECTORY", m.Dir))
			c.must(m.Start())
		case c.peers:
			steps, _ := c.awaitFinding("member-silent")
			c.mustLack(steps, "restore")
			c.mustLack(refusal+steps, "member replace")
			c.take(c.stepsOf(remedy.Rejoin, steps), regexp.QuoteMeta(c.stepsOf(remedy.Rejoin, refusal)))
			c.must(m.Start())
		default:
			c.mustLack(refusal, "empty data directory")
			c.replace(m, c.commandIn(c.stepsOf(remedy.Replace, refusal)))
		}
	})
}

// replace runs the printed command, and starts the new member with the list that this prints in turn.
func (c *advisedCluster) replace(old *launch.Member, line string) {
	fresh, err := c.Add()
	c.must(err)
	c.Members = append(c.Members[:c.members-1], fresh)
	swap := c.command(strings.NewReplacer("MEMBER", old.Name, "NAME", fresh.Name, "URL", fresh.PeerURL()).Replace(line))
	out, err := swap.StdoutPipe()
	c.must(err)
	swap.Stderr = swap.Stdout
	c.must(swap.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		c.t.Log(lines.Text())
		if strings.Contains(lines.Text(), "--initial-cluster=") {
			fresh.InitialCluster, fresh.State = c.take(lines.Text(), `--initial-cluster=(\S+)`), "existing"
			c.must(fresh.Start())
		}
	}
	c.must(swap.Wait())
}

// An alarm of no member is cleared only on the operator's word.
func TestRemedyDisarmIntegration(t *testing.T) {
	inAllShapes(t, func(c *advisedCluster) {
		c.raiseNoSpace(12345)
		steps, next := c.awaitFinding("alarm-no-space")
		c.mustLack(next, "disarm")
		c.mustLack(steps, "compaction")
		c.types(c.commandIn(c.stepsOf(remedy.Disarm, steps)))
	})
}

func (c *advisedCluster) raiseNoSpace(member uint64) {
	_, err := pb.NewMaintenanceClient(c.connect(c.Members[0]).ActiveConnection()).Alarm(within(c.t),
		&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: pb.AlarmType_NOSPACE})
	c.must(err)
}

// After a mistaken deletion, the next command for a full disk leads to the deleted keys, and not to a compaction.
// The alarm is raised by hand. The tests of full disks show that a compaction ends a real one.
func TestRemediesForHistoryIntegration(t *testing.T) {
	inAllShapes(t, func(c *advisedCluster) {
		first := c.Members[0]
		usage, err := vfs.Default.GetDiskUsage(first.Dir)
		c.must(err)
		c.restart(first, fmt.Sprint("--min-free-bytes=", usage.AvailBytes/3)) // so the disk is not ample
		c.types(`holdfast del --prefix "/it's mine/"`)
		status, err := first.Status(within(c.t))
		c.must(err)
		c.raiseNoSpace(status.Header.MemberId)
		steps, next := c.awaitFinding("alarm-no-space")
		c.mustLack(steps, "disarm")
		undelete := c.take(c.types(next), `Run: (holdfast undelete .*)`)
		c.types("holdfast alarm disarm")
		c.types(undelete + " --yes")

		c.types(c.commandIn(c.stepsOf(remedy.DiscardHistory, steps)))
		for _, m := range c.Members {
			c.restart(m, strings.Fields(c.take(c.stepsOf(remedy.LimitHistory, steps), `Restart one member at a time with (.*)\.`))...)
		}
	})
}
