package daemon_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/zap"

	"holdfast/internal/daemon"
	"holdfast/internal/storage/keepfs"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// cut has the disk after a power cut, and what clients knew at that time.
type cut struct {
	number int
	disk   *vfs.MemFS
	ledger *servertest.Ledger
}

// cuts simulates a power cut before every sync of a member. So each cut is after all writes that
// follow the previous sync. Each unsynced block is kept with a random chance.
type cuts struct {
	disk  *vfs.MemFS
	every int64 // simulate a power cut before every n-th sync only
	taken func(cut)

	ledger atomic.Pointer[servertest.Ledger]
	syncs  atomic.Int64
	over   atomic.Bool
	mu     sync.Mutex // held during a cut
	rng    *rand.Rand
	paused bool
}

func (c *cuts) MaybeError(op errorfs.Op) error {
	switch op.Kind {
	case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
	default:
		return nil
	}
	n := c.syncs.Add(1)
	if c.over.Load() || n%c.every != 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.paused {
		return nil
	}
	config := vfs.CrashCloneCfg{RNG: rand.New(rand.NewPCG(c.rng.Uint64(), 0))}
	switch c.rng.IntN(4) {
	case 0: // only synced data is kept
	case 1:
		config.UnsyncedDataPercent = 100
	default:
		config.UnsyncedDataPercent = 50
	}
	taken := cut{number: int(n)}
	taken.ledger = c.ledger.Load().Copy(func() { taken.disk = c.disk.CrashClone(config) })
	c.taken(taken)
	return nil
}

// hold runs a step that has a time limit, and passes the cuts of that time on afterwards. So the disk does not wait for
// their checks.
func (c *cuts) hold(step func() error) error {
	var held []cut
	c.mu.Lock()
	pass := c.taken
	c.taken = func(taken cut) { held = append(held, taken) }
	c.mu.Unlock()
	err := step()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taken = pass
	for _, taken := range held {
		pass(taken)
	}
	return err
}

// pause runs a step without cuts. A step that locks the ledger while it waits for the member needs that, because a cut
// makes the member's sync wait for the ledger.
func (c *cuts) pause(step func() error) error {
	set := func(paused bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.paused = paused
	}
	set(true)
	defer set(false)
	return step()
}

func (c *cuts) String() string { return "power cuts" }

// TestPowerCut checks I1, I2, I3 and I6 for a whole member. It simulates a power cut before every
// sync of the log and the store, from the first start to a clean stop. Each time, a member must
// start with the remaining data, have all acknowledged writes, and accept new ones. The load ends
// after HOLDFAST_POWER_CUTS cuts.
func TestPowerCut(t *testing.T) { cutPower(t, settings(), 90) }

// TestDiskFaultsIntegration runs the tests that draw faults of the disk at random, with more samples.
func TestDiskFaultsIntegration(t *testing.T) {
	t.Run("power cuts", func(t *testing.T) { cutPower(t, settings(), 500) })
	t.Run("flipped bits", func(t *testing.T) { flipBits(t, 40) })
	t.Run("failed operations", func(t *testing.T) { failOperations(t, 150) })
}

func cutPower(t *testing.T, config daemon.Config, limit int64) {
	t.Parallel()
	if testing.Short() {
		t.Skip("a long test")
	}
	limit = int64(servertest.FromEnv(t, "HOLDFAST_POWER_CUTS", uint64(limit)))
	seed := seed.Rand(t).Uint64()
	queue := make(chan cut) // unbuffered, so the disk waits until the cut has been checked
	disk := vfs.NewCrashableMem()
	c := &cuts{disk: disk, every: 1, rng: rand.New(rand.NewPCG(seed, 7))}
	c.taken = func(taken cut) { queue <- taken }
	c.ledger.Store(servertest.NewLedger(seed, 4, 25))
	looked := make(chan struct{})
	ctx, stopLoad := context.WithCancel(context.Background())
	defer stopLoad()
	var count int64
	go func() {
		defer close(looked)
		for taken := range queue {
			if !t.Failed() {
				sample(t, func(t *testing.T) { lookAt(t, config, taken) })
			}
			if count++; count >= limit || t.Failed() {
				stopLoad()
			}
			if count >= limit+limit/4 || t.Failed() {
				c.over.Store(true)
			}
		}
	}()
	// Run several times, so that the cuts include starts and clean stops.
	l := c.ledger.Load()
	for ctx.Err() == nil && !t.Failed() {
		runUnderLoad(ctx, t, config, c, l, limit/3)
	}
	c.over.Store(true)
	close(queue)
	<-looked
	t.Logf("%d power cuts in %d syncs, %d acknowledged writes", count, c.syncs.Load(), l.Writes())
	if (count < limit || l.Writes() == 0) && !t.Failed() {
		t.Errorf("only %d power cuts and %d writes", count, l.Writes())
	}
}

// runUnderLoad runs a member under load for a number of syncs, and closes it.
func runUnderLoad(ctx context.Context, t *testing.T, config daemon.Config, c *cuts, l *servertest.Ledger, syncs int64) {
	m := start(t, config, inMemory(keepfs.New(errorfs.Wrap(c.disk, c), zap.NewNop(), 100))) // as on a real disk
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	end := c.syncs.Load() + syncs
	go func() {
		defer cancel()
		poll := time.NewTicker(time.Millisecond)
		defer poll.Stop()
		for ctx.Err() == nil && c.syncs.Load() < end {
			<-poll.C
		}
	}()
	l.Run(ctx, connectTo(t, m.ClientEndpoints()[0]), func() bool { return true }, func(err error) {
		if !errors.Is(err, rpctypes.ErrTimeout) { // each sync waits until its cut is checked, however long that takes
			t.Error(err)
		}
	})
	cancel()
	if err := c.hold(m.Close); err != nil {
		t.Error(err)
	}
	if t.Failed() {
		return
	}
	m = start(t, config, inMemory(errorfs.Wrap(c.disk, c)))
	err := c.pause(func() error { return l.Verify(within(t), testClient(t, m.ClientEndpoints()[0])) })
	if err = errors.Join(err, c.hold(m.Close)); err != nil {
		t.Errorf("after a clean stop: %v", err)
	}
}

// lookAt starts a member with the data after a power cut, and checks it.
func lookAt(t *testing.T, config daemon.Config, taken cut) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	m, err := membertest.Try(t, config, inMemory(taken.disk))
	if err != nil {
		t.Errorf("after the power cut before sync %d: %v", taken.number, err)
		return
	}
	defer m.Close()
	c := testClient(t, m.ClientEndpoints()[0])
	defer c.Close()
	err = taken.ledger.Verify(ctx, c)
	if err == nil {
		_, err = c.Put(ctx, "written after the cut", "")
	}
	if err != nil {
		t.Errorf("after the power cut before sync %d: %v", taken.number, err)
	}
	if err := m.Err(); err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("after the power cut before sync %d the member stopped: %v", taken.number, err)
	}
}
