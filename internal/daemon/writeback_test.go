package daemon_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/zap"

	"holdfast/internal/lib/directory"
	"holdfast/internal/storage/keepfs"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// TestPowerCutsAroundWriteBackIntegration checks keepfs.K3 and K6 for a whole member. A clean-up job deletes random
// files, and the power is cut before every sync. While files are missing a start may be refused, but it never lacks an
// acknowledged write. Once they are written back, every start succeeds.
func TestPowerCutsAroundWriteBackIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	var during, after []cut
	membertest.RunVirtual(t, "run", func(t *testing.T) { during, after = cutAroundWriteBacks(t) })
	for _, taken := range after {
		sample(t, func(t *testing.T) { lookAt(t, settings(), taken) })
	}
	for _, taken := range during {
		sample(t, func(t *testing.T) {
			if m, err := membertest.Try(t, settings(), inMemory(taken.disk)); err == nil {
				fatalOnError(t)(taken.ledger.Verify(within(t), testClient(t, m.ClientEndpoints()[0])))
			}
		})
	}
	if len(during) == 0 || len(after) == 0 {
		t.Errorf("only %d cuts during write-backs, and %d after them", len(during), len(after))
	}
}

// cutAroundWriteBacks runs a member beside a clean-up job, and returns its disks after power cuts.
func cutAroundWriteBacks(t *testing.T) (during, after []cut) {
	must, seed := fatalOnError(t), seed.Rand(t).Uint64()
	r, ledger := rand.New(rand.NewPCG(seed, 1)), servertest.NewLedger(seed, 4, 25)
	c := &cuts{disk: vfs.NewCrashableMem(), every: 1, rng: rand.New(rand.NewPCG(seed, 7)), paused: true}
	c.ledger.Store(ledger)
	collect := func(into *[]cut) { // nil means no cuts
		synctest.Wait()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.paused, c.taken = into == nil, func(taken cut) { *into = append(*into, taken) }
	}
	files := keepfs.New(errorfs.Wrap(c.disk, c), zap.NewNop(), 100)
	client := testClient(t, start(t, settings(), inMemory(files)).ClientEndpoints()[0])
	for round := range servertest.FromEnv(t, "HOLDFAST_WRITE_BACKS", 4) {
		for range 3 { // for new segments and tables
			_, err := client.Put(within(t), "filler", strings.Repeat("x", 20<<10))
			must(err)
			must(ledger.Step(within(t), client))
		}
		synctest.Wait()
		for _, dir := range []string{"data/log", "data/store-1"}[:1+round%2] {
			names, err := c.disk.List(dir)
			must(err)
			for _, name := range names {
				if round == 0 || r.IntN(2) == 0 {
					must(c.disk.Remove(dir + "/" + name))
				}
			}
			must(directory.SyncDir(c.disk, dir))
		}
		must(ledger.Step(within(t), client)) // into files without a name
		collect(&during)
		must(files.Check())
		collect(&after)
		must(ledger.Step(within(t), client))
		must(ledger.Step(within(t), client))
		collect(nil)
	}
	return during, after
}
