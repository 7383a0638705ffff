package daemon_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/membertest"
)

// archivedCluster has three members with one archive, and a ledger of the keys that they have acknowledged.
type archivedCluster struct {
	*listedCluster
	archive string
	mu      sync.Mutex
	ledger  []string
}

// startArchived returns the cluster, and its members with the leader first.
func startArchived(t *testing.T) (*archivedCluster, []*membertest.Member) {
	dir := t.TempDir()
	c := &archivedCluster{listedCluster: newListed(t, 3, 3, "--archive="+dir), archive: dir}
	c.Start(c.Members...)
	c.greet(c.Members[0])
	c.voters(c.Members...)
	time.Sleep(3 * time.Second) // the timeline has begun
	leader := c.Leader()
	return c, append([]*membertest.Member{leader}, c.Others(leader)...)
}

// write lets one client for each member put new keys until stop is called.
func (c *archivedCluster) write(members ...*membertest.Member) (stop func()) {
	ctx, cancel := context.WithCancel(c.T.Context())
	var writers sync.WaitGroup
	for _, m := range members {
		client := c.Client(m)
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				key := fmt.Sprint(m.Name, "/", i)
				if _, err := client.Put(ctx, key, ""); err == nil {
					c.mu.Lock()
					c.ledger = append(c.ledger, key)
					c.mu.Unlock()
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

func (c *archivedCluster) timelines() []archive.Summary {
	all, err := archive.Summarize(c.T.Context(), objstore.Directory(vfs.Default, c.archive), nil)
	c.must(err)
	return all
}

// checkArchive checks that the archive has one timeline, whose last state has the whole ledger.
func (c *archivedCluster) checkArchive() {
	c.T.Helper()
	all := c.timelines()
	_, plan, err := archive.Locate(c.T.Context(), all, "", archive.RecoveryTarget{})
	c.must(err)
	archived := map[string]bool{}
	c.must(plan.VisitState(c.T.Context(), func(r *archive.Row) error {
		if r.Key[0] == store.FamilyVersion {
			archived[string(mvcc.UserKey(r.Key))] = true
		}
		return nil
	}))
	var lost []string
	for _, key := range c.ledger {
		if !archived[key] {
			lost = append(lost, key)
		}
	}
	if len(lost) > 0 || len(c.ledger) == 0 || len(all) != 1 {
		c.T.Fatalf("%d timelines lack %d of %d acknowledged writes: %v", len(all), len(lost), len(c.ledger), lost)
	}
}

// Three members stop in every order and all at once, while clients write through each. The archive then has every
// acknowledged write, and the cluster continues its timeline at the next start.
func TestOrderlyStopArchivesEveryWrite(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}, nil} {
		membertest.RunVirtual(t, fmt.Sprint(order), func(t *testing.T) {
			c, members := startArchived(t)
			stopWriting := c.write(members...)
			time.Sleep(300 * time.Millisecond)
			for _, i := range order {
				members[i].Stop()
				time.Sleep(30 * time.Millisecond)
			}
			if order == nil {
				var all sync.WaitGroup
				for _, m := range members {
					all.Go(m.Stop)
				}
				all.Wait()
			}
			stopWriting()
			c.checkArchive()

			c.Start(members...)
			c.Put(c.Client(members...), "after", "")
			c.ledger = append(c.ledger, "after")
			time.Sleep(2 * time.Second)
			c.checkArchive()
		})
	}
}

// A leader that loses its quorum archives its last writes while it still runs.
func TestLeaderWithoutQuorumArchives(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, members := startArchived(t)
		stopWriting := c.write(members[0])
		time.Sleep(300 * time.Millisecond)
		members[1].Kill()
		members[2].Kill()
		stopWriting()
		time.Sleep(2*members[0].Config.ElectionTimeout + 2*time.Second)
		c.checkArchive()
	})
}

// A new leader's writes are in the archive within two seconds, wherever its pause as a follower was.
func TestNewLeaderArchivesAtOnce(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, members := startArchived(t)
		for round := range 4 {
			next := members[(round+1)%3]
			c.Eventually("hand over", func(ctx context.Context) error {
				return c.Leader().Node().TransferLeadership(ctx, next.Node().MemberID())
			})
			c.Put(c.Client(next), fmt.Sprint(round), "")
			c.ledger = append(c.ledger, fmt.Sprint(round))
			time.Sleep(2 * time.Second)
			c.checkArchive()
		}
	})
}

// A follower that stops beside a working leader writes nothing. One that stops long after its cluster was lost writes
// what it has, but does not make its timeline look alive beside that of a restore.
func TestRemainderOfFollowers(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, members := startArchived(t)
		c.Put(c.Client(members[1]), "key", "")
		time.Sleep(time.Millisecond) // the leader has applied it too
		writer := fmt.Sprintf("%016x", members[1].Node().Boot)
		members[1].Stop()
		files, err := c.timelines()[0].Timeline.Files(t.Context())
		c.must(err)
		if slices.ContainsFunc(files, func(f archive.File) bool { return strings.HasPrefix(f.Unique, writer) }) {
			t.Errorf("a follower has written beside its leader: %v", files)
		}
		c.Put(c.Client(members[2]), "last", "")
		c.ledger = []string{"key", "last"}
		members[0].Kill()
		lost := time.Now()
		time.Sleep(20 * time.Second)
		members[2].Stop()
		c.checkArchive()
		if end := c.timelines()[0].End; end.After(lost) {
			t.Errorf("the cluster was lost at %v, but its timeline ends at %v", lost, end)
		}
	})
}
