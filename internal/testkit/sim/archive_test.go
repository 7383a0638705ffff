package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/config"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/sim/check"
)

// cloud is a bucket with faults: requests are slow, answers get lost, the bucket is unavailable for
// a while, and lists lack new objects.
type cloud struct {
	objstore.Store
	mu    sync.Mutex
	rng   *rand.Rand
	born  map[string]time.Time // when an object was first written
	away  time.Time            // unavailable until then
	well  bool                 // there are no more faults
	total int
	lost  int
	ring  *crypt.Keyring // of the members; nil for a plain archive
}

var errCloud = errors.New("the cloud is not in the mood")

// ask delays a request. It may fail before the request has any effect.
func (c *cloud) ask(ctx context.Context) error {
	c.mu.Lock()
	if c.total++; !c.well && c.rng.IntN(60) == 0 {
		c.away = time.Now().Add(time.Duration(c.rng.IntN(1500)) * time.Millisecond)
	}
	away := !c.well && time.Now().Before(c.away)
	takes := time.NewTimer(time.Duration(c.rng.IntN(20)) * time.Millisecond)
	c.mu.Unlock()
	defer takes.Stop()
	select {
	case <-takes.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	if away {
		return errCloud
	}
	return nil
}

// answered may lose the answer to a request that was executed.
func (c *cloud) answered(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && !c.well && c.rng.IntN(30) == 0 {
		c.lost++
		return errCloud
	}
	return err
}

func (c *cloud) Put(ctx context.Context, name string, content []byte) error {
	if err := c.ask(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	if _, there := c.born[name]; !there {
		c.born[name] = time.Now()
	}
	c.mu.Unlock()
	return c.answered(c.Store.Put(ctx, name, content))
}

func (c *cloud) Read(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	if err := c.ask(ctx); err != nil {
		return nil, err
	}
	return c.Store.Read(ctx, name, offset, length)
}

func (c *cloud) List(ctx context.Context, folder, after string) (listed []objstore.Entry, err error) {
	if err := c.ask(ctx); err != nil {
		return nil, err
	}
	entries, err := c.Store.List(ctx, folder, after)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range entries {
		if born, there := c.born[folder+"/"+e.Name]; !there || time.Since(born) > time.Duration(c.rng.IntN(300))*time.Millisecond {
			listed = append(listed, e)
		}
	}
	return listed, err
}

func (c *cloud) Remove(ctx context.Context, name string) error {
	if err := c.ask(ctx); err != nil {
		return err
	}
	return c.answered(c.Store.Remove(ctx, name))
}

// archived ends all faults, and reports whether the archive includes a revision.
func (c *cloud) archived(last ident.Revision) bool {
	c.mu.Lock()
	c.well = true
	c.mu.Unlock()
	timelines, err := archive.Timelines(context.Background(), c.Store, archive.NewKeys(c.ring))
	for i := range timelines {
		if plan, findErr := timelines[i].Find(context.Background(), archive.RecoveryTarget{}); findErr == nil && plan.Target.Revision >= last {
			return err == nil
		}
	}
	return false
}

// TestArchive: whatever happens to the members and to the bucket, the archive has every
// acknowledged revision correctly. A missing revision must be reported as a gap, and gaps must be
// rare. Every fourth archive is encrypted.
func TestArchive(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	states, gaps := 0, 0
	first, seeds := uint64(3), uint64(2) // a plain archive and an encrypted one
	if atLength(t) {
		first, seeds = 1, 16
	}
	for seed := first; seed < first+seeds; seed++ {
		c := &cloud{Store: objstore.Directory(vfs.NewMem(), "cloud"), rng: rand.New(rand.NewPCG(seed, 7)), born: map[string]time.Time{}}
		if seed%4 == 0 {
			c.ring = crypttest.Keyring(t)
		}
		r, plan := Seed(t, seed, Options{
			Tune:     func(s *config.Config) { s.Archive, s.ArchiveKeep = "cloud", 24*time.Hour },
			Bucket:   func(string) objstore.Store { return c },
			Archived: c.archived,
			Keys:     func(string) *crypt.Keyring { return c.ring },
		})
		if said := verdict(seed, r, plan, check.Judge(r.History)); said != "" {
			t.Error(said)
			continue
		}
		some, missing, last := restoreAll(t, r.History, c.Store, c.ring)
		states, gaps = states+some, gaps+missing
		told := r.History.Finals[0].Applied.Revision
		if err := check.Judge(r.History, check.Reads{}).Err(); err != nil {
			t.Errorf("seed %d: %v\n%s", seed, err, plan)
		}
		t.Logf("seed %d: %d revisions restored of %d, the last %d, %d in gaps; %d requests, %d answers lost", seed, some, told, last, missing, c.total, c.lost)
	}
	// One seed may have a long gap, so only many seeds show that gaps are rare.
	if states < 60*int(seeds) || seeds >= 16 && gaps > states/20 {
		t.Errorf("%d revisions were restored, and %d are missing", states, gaps)
	}
}

// restoreAll reads every revision from the archive and adds the reads to the history.
func restoreAll(t *testing.T, h *check.History, b objstore.Store, ring *crypt.Keyring) (states, gaps int, last ident.Revision) {
	ctx := context.Background()
	timelines, err := archive.Timelines(ctx, b, archive.NewKeys(ring))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d lines", len(timelines))
	for _, timeline := range timelines {
		files, err := timeline.Files(ctx)
		if err != nil {
			t.Fatal(err)
		}
		var first, end ident.Revision // of this timeline; that of an early leader may have only a base backup
		for _, f := range files {
			if end = max(end, f.End.Revision); f.Level == archive.BaseBackup && (first == 0 || f.End.Revision < first) {
				first = f.End.Revision
			}
		}
		if last = max(last, end); first == 0 {
			continue // the member has lost the leadership before it wrote a base backup
		}
		for revision := first; revision <= end; revision++ {
			plan, err := timeline.Find(ctx, archive.RecoveryTarget{Revision: revision})
			if errors.Is(err, archive.ErrGap) {
				gaps++
				continue
			}
			if err != nil {
				t.Fatalf("revision %d: %v", revision, err)
			}
			result := &check.RangeResult{Revision: revision}
			err = plan.VisitState(ctx, func(r *archive.Row) error {
				if r.Key[0] != store.FamilyVersion {
					return nil
				}
				var kv mvccpb.KeyValue
				if err := proto.Unmarshal(r.Record, &kv); err != nil {
					return err
				}
				result.KVs = append(result.KVs, check.KV{Key: string(kv.Key), Value: string(kv.Value), CreateRevision: ident.Revision(kv.CreateRevision),
					ModRevision: ident.Revision(kv.ModRevision), Version: kv.Version, Lease: ident.LeaseID(kv.Lease)})
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			result.Count = int64(len(result.KVs))
			h.Operations = append(h.Operations, check.Operation{ID: len(h.Operations), Client: 1 << 30, Outcome: check.Done,
				Range: &check.Range{Key: "\x00", End: allEnd, Revision: revision, Result: result}})
			states++
		}
	}
	if states == 0 {
		t.Error(fmt.Sprint("nothing was archived: ", strings.Count(fmt.Sprint(timelines), "{")))
	}
	return states, gaps, last
}
