package daemon_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dustin/go-humanize"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// fullDiskSeeds returns HOLDFAST_SEED and the seeds after it. HOLDFAST_FULL_DISKS sets their number. Except in
// a short run, the seed that has once found a fault follows.
func fullDiskSeeds(t *testing.T, usual uint64, found int) (seeds []int) {
	if testing.Short() {
		usual = 1
	}
	first := int(seed.Of(t))
	for i := range int(servertest.FromEnv(t, "HOLDFAST_FULL_DISKS", usual)) {
		seeds = append(seeds, first+i)
	}
	if !testing.Short() && !slices.Contains(seeds, found) {
		seeds = append(seeds, found)
	}
	return seeds
}

// tightReserve is the reserve of these tests. All files shrink with it, so a store of 12 MB stands for one of 1.5 GB.
const tightReserve = 2 << 20

// tightMember is a member on a fake disk, with a ledger of its values.
type tightMember struct {
	t      *testing.T
	disk   *fakedisk.Disk
	member *daemon.Member
	client *clientv3.Client

	// These are for the next start.
	reserve int64
	spilled func()

	sums     map[string][sha256.Size]byte
	noise    *rand.ChaCha8
	sizes    map[string]int // the bytes of noise in each value
	puts     int
	pause    time.Duration // after each transaction of fill
	garbage  int64         // the bytes of replaced values that no compression can save
	revision int64
}

// processStart is in real time.
var processStart = time.Now()

func startTight(t *testing.T) *tightMember {
	// After a merge has failed, Pebble chooses smaller ones for a while. It measures that time from the start of the
	// process, and ignores negative times. Virtual time begins in the year 2000.
	time.Sleep(time.Until(processStart))
	m := &tightMember{
		t: t, reserve: tightReserve, noise: rand.NewChaCha8([32]byte{}),
		sums: make(map[string][sha256.Size]byte), sizes: make(map[string]int),
	}
	m.startOn(fakedisk.New(fakedisk.Large))
	return m
}

func (m *tightMember) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// startOn starts the member, or restarts it. Its files have the usual proportions to the reserve.
func (m *tightMember) startOn(disk *fakedisk.Disk) {
	if m.member != nil {
		m.check(m.member.Close())
	}
	c := settings()
	c.MinFreeBytes = m.reserve
	env := daemon.Environment{Spilled: m.spilled}
	m.disk, m.member = disk, start(m.t, c, daemon.Options{FS: disk, Env: env, Sizes: wiring.Sizes{
		SegmentBytes: tightReserve / 16, MemTableBytes: tightReserve / 16, SpillBytes: tightReserve / 16,
		FlushLogBytes: tightReserve / 4, LevelBytes: tightReserve / 4, KeepLogBytes: tightReserve,
	}})
	m.client = testClient(m.t, m.member.ClientEndpoints()[0])
}

// fill writes about total bytes of noise, or until the member refuses them for lack of space. next returns the key of
// each put, and the bytes of noise and of zeros in its value.
func (m *tightMember) fill(total int, next func(i int) (key, noise, zeros int)) {
	type written struct {
		noise int
		sum   [sha256.Size]byte
	}
	for total > 0 {
		var puts []clientv3.Op
		inTxn := make(map[string]written)
		for bytes := 0; bytes < 30_000 && len(puts) < 100; m.puts++ {
			number, noise, zeros := next(m.puts)
			key, value := fmt.Sprintf("k%07d", number), make([]byte, noise+zeros)
			if _, twice := inTxn[key]; twice {
				break
			}
			_, _ = m.noise.Read(value[:noise])
			puts = append(puts, clientv3.OpPut(key, string(value)))
			inTxn[key] = written{noise, sha256.Sum256(value)}
			bytes += len(value)
			total -= noise
		}
		r, err := m.client.Txn(within(m.t)).Then(puts...).Commit()
		if errors.Is(err, rpctypes.ErrNoSpace) {
			return
		}
		m.check(err)
		m.revision = r.Header.Revision
		time.Sleep(m.pause)
		for key, w := range inTxn {
			m.garbage += int64(m.sizes[key])
			m.sizes[key], m.sums[key] = w.noise, w.sum
		}
		if m.member.Node().Space.Verdict().DiskFull {
			return // further overwrites would count as small writes, and use up their allowance
		}
	}
}

// leave lets another program take all but this many bytes, and waits until the member has acted on that.
func (m *tightMember) leave(free int64) {
	for range 2 { // a member that is short of space removes the spare segments of its log
		m.disk.Leave(free)
		time.Sleep(2 * time.Second)
	}
}

// compactWith leaves this many bytes free, and compacts. It returns the size of the store before that.
func (m *tightMember) compactWith(free int64) (before int64) {
	time.Sleep(2 * time.Second)
	before = m.disk.Used(storeFiles)
	m.leave(free)
	_, err := m.client.Compact(within(m.t), m.revision)
	m.check(err)
	return before
}

// awaitFreed waits until three quarters of the garbage that exceeds a sixteenth of the store are freed.
func (m *tightMember) awaitFreed(before int64) {
	m.t.Helper()
	m.awaitFreedOr(before, func() bool { return false })
}

// awaitFreedOr is awaitFreed, but also ends when enough holds.
func (m *tightMember) awaitFreedOr(before int64, enough func() bool) {
	m.t.Helper()
	want := before - (m.garbage-before/16)*3/4
	deadline := time.Now().Add(2 * time.Minute)
	for ; m.disk.Used(storeFiles) > want && !enough(); time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			m.t.Fatalf("the store had %d bytes with %d of garbage, and has %d instead of at most %d\n%s",
				before, m.garbage, m.disk.Used(storeFiles), want, m.describe())
		}
	}
}

// describe returns the state of the store. The order of Pebble's merges varies, so a seed may not repeat a failure.
func (m *tightMember) describe() string {
	h, err := m.member.Node().Hold()
	m.check(err)
	defer h.Release()
	space, err := h.KV.Space()
	m.check(err)
	return fmt.Sprintf("%+v, swept %v, merges blocked %v, %d bytes free, %d needed\n%s",
		space, h.KV.Swept(), h.DB.MergesBlocked(), h.DB.Free(), h.DB.RoomToReclaim(),
		h.DB.Metrics())
}

func (m *tightMember) checkValues() {
	m.t.Helper()
	found := 0
	for from, more := "k", true; more; {
		r, err := m.client.Get(within(m.t), from, clientv3.WithRange("l"), clientv3.WithLimit(1000))
		m.check(err)
		for _, kv := range r.Kvs {
			if sha256.Sum256(kv.Value) != m.sums[string(kv.Key)] {
				m.t.Fatalf("%s has a wrong value", kv.Key)
			}
			from = string(kv.Key) + "\x00"
		}
		found, more = found+len(r.Kvs), r.More
	}
	if found != len(m.sums) {
		m.t.Errorf("%d keys instead of %d", found, len(m.sums))
	}
}

func (m *tightMember) defragment() error {
	_, err := clientv3.RetryMaintenanceClient(m.client, m.client.ActiveConnection()).Defragment(within(m.t), nil)
	return err
}

// advice returns the steps that "status" gives.
func (m *tightMember) advice() string {
	overviews := holdfastpb.NewOverviewClient(m.client.ActiveConnection())
	overview, err := overviews.Get(within(m.t), &holdfastpb.OverviewRequest{})
	m.check(err)
	return fmt.Sprint(doctor.Summarize(overview, nil).Verdict.Steps)
}

// randomLoad chooses the sizes of values, their order, and the share of puts that replace a value.
func randomLoad(t *testing.T, seed, total int, random *rand.Rand) func(int) (key, noise, zeros int) {
	sizes := [][]int{{10_000}, {300, 3000, 5000, 40_000}, {3000}, {4200, 6000}, {600}}[seed%5]
	replacing := []float64{0.1, 0.15, 0.3, 0.5, 0.8}[random.IntN(5)]
	ascending, hot, compressible := random.IntN(4) == 0, random.IntN(4) == 0, random.IntN(3) == 0
	loadFirst := random.IntN(2) == 0 // all keys exist before the first is replaced, which makes wide tables
	t.Logf("sizes %v, replacing %v, ascending %v, hot %v, compressible %v, load first %v",
		sizes, replacing, ascending, hot, compressible, loadFirst)
	var keys []int
	loaded := 0
	return func(i int) (key, noise, zeros int) {
		noise = sizes[random.IntN(len(sizes))]
		replaces := random.Float64() < replacing
		if loadFirst {
			replaces = float64(loaded) > float64(total)*(1-replacing)
		}
		if replaces && len(keys) > 0 {
			among := len(keys)
			if hot {
				among = among/50 + 1
			}
			return keys[random.IntN(among)], noise, 0
		}
		if key = random.IntN(1e7); ascending {
			key = i
		}
		keys = append(keys, key)
		if compressible {
			noise, zeros = noise/3, noise-noise/3
		}
		loaded += noise
		return key, noise, zeros
	}
}

// If another program leaves only about the reserve free, a compaction still frees three quarters of the garbage that
// exceeds a sixteenth of the store. That holds for any sizes and order of writes, and across restarts and power cuts.
// It never takes the whole reserve.
func TestCompactionFreesAFullDisk(t *testing.T) {
	// This load has many small versions. Their deletions make hundreds of tables that are nearly empty.
	const manyTables = 39
	for _, seed := range fullDiskSeeds(t, 2, manyTables) {
		membertest.RunVirtual(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			testCompactionFreesAFullDisk(t, seed)
		})
	}
}

func testCompactionFreesAFullDisk(t *testing.T, seed int) {
	random, m := rand.New(rand.NewPCG(uint64(seed), 0)), startTight(t)
	total := 6e6 + random.IntN(6e6)
	m.fill(total, randomLoad(t, seed, total, random))
	if random.IntN(2) == 0 {
		m.startOn(m.disk) // the member forgets the size of its history
	}
	before := m.compactWith(tightReserve * int64(85+random.IntN(20)) / 100)
	for cuts := 0; ; cuts++ {
		m.disk.PlanCut(1 + random.IntN(150))
		m.awaitFreed(before)
		leastFree, image := m.disk.LeastFree(), m.disk.Image()
		if leastFree < tightReserve/8 {
			t.Errorf("only %d bytes were free", leastFree)
		}
		if image == nil || cuts == 2 {
			break
		}
		m.startOn(image)
	}
	m.checkValues()
}

// The changes of the compacted revision stay for watches, and a large deletion has many. On a full disk, the next
// compaction frees them at once, although it deletes no version.
func TestNextCompactionFreesADeletion(t *testing.T) {
	membertest.Virtual(t, testNextCompactionFreesADeletion)
}

func testNextCompactionFreesADeletion(t *testing.T) {
	const keys, keyBytes = 2000, 1000
	m, noise, key := startTight(t), rand.NewChaCha8([32]byte{}), make([]byte, keyBytes)
	for range keys {
		_, _ = noise.Read(key) // never fails
		_, err := m.client.Put(within(t), "long/"+string(key), "")
		m.check(err)
	}
	deleted, err := m.client.Delete(within(t), "long/", clientv3.WithPrefix())
	m.check(err)
	_, err = m.client.Compact(within(t), deleted.Header.Revision, clientv3.WithCompactPhysical())
	m.check(err)
	m.fill(10, func(int) (key, noise, zeros int) { return 0, 10, 0 })
	time.Sleep(time.Minute)
	if before := m.compactWith(tightReserve * 3 / 4); before < keys*keyBytes {
		t.Fatalf("the deletions take only %d bytes", before)
	}
	m.check(m.defragment())
	if used := m.disk.Used(storeFiles); used > keys*keyBytes/2 { // Pebble's manifest and a little garbage stay
		t.Errorf("after the defragmentation the store has %d bytes\n%s", used, m.describe())
	}
	m.checkValues()
}

// A member that has no room to free its garbage takes none, and fails a defragmentation. The room that "status" asks
// for is enough, and the defragmentation then succeeds only when the space is free.
func TestNoRoomToReclaim(t *testing.T) { membertest.Virtual(t, testNoRoomToReclaim) }

func testNoRoomToReclaim(t *testing.T) {
	random, m := rand.New(rand.NewPCG(1, 1)), startTight(t)
	m.fill(6e6, func(int) (key, noise, zeros int) { return random.IntN(300), 10_000, 0 })
	m.startOn(m.disk) // flushes the store
	before := m.compactWith(tightReserve / 40)
	if err := m.defragment(); err == nil || !strings.Contains(err.Error(), "free another") {
		t.Fatalf("the defragmentation says %v", err)
	}
	untilRefused(t, m.client)
	time.Sleep(time.Minute)
	if grown := m.disk.Used(storeFiles) - before; grown > tightReserve/100 {
		t.Errorf("the store has grown by %d bytes", grown)
	}
	m.startOn(m.disk) // the member forgets why it has raised the alarm
	time.Sleep(5 * time.Second)
	_, advice, _ := strings.Cut(m.advice(), "Free ")
	figure, _, _ := strings.Cut(advice, " on ")
	room, err := humanize.ParseBytes(figure)
	if err != nil || room > tightReserve {
		t.Fatalf("the advice is %s", m.advice())
	}
	m.disk.Take(-int64(room))
	m.check(m.defragment())
	if free := m.disk.Free(); free < tightReserve {
		t.Errorf("after the defragmentation only %d bytes are free", free)
	}
	m.awaitFreed(before)
	time.Sleep(3 * time.Second)
	_, err = m.client.Put(within(t), "more", notSmall)
	m.check(err)
	m.checkValues()
}

// While a reader keeps the disk full, a defragmentation fails, and "status" names the cause.
func TestReaderKeepsDiskFull(t *testing.T) { membertest.Virtual(t, testReaderKeepsDiskFull) }

func testReaderKeepsDiskFull(t *testing.T) {
	random, m := rand.New(rand.NewPCG(1, 1)), startTight(t)
	m.fill(4e6, func(int) (key, noise, zeros int) { return random.IntN(200), 10_000, 0 })
	view, err := m.member.Node().KV().View()
	m.check(err)
	before := m.compactWith(tightReserve * 3 / 4)
	if err := m.defragment(); err == nil || !strings.Contains(err.Error(), "a slow read") {
		t.Errorf("the defragmentation says %v", err)
	}
	if advice := m.advice(); !strings.Contains(advice, "a slow read") {
		t.Errorf("the advice is %s", advice)
	}
	view.Close()
	m.check(m.defragment())
	m.awaitFreed(before)
}

// Without room for a flush, neither the deletions of a compaction nor the passing of time cause one.
func TestNoFlushWithoutRoom(t *testing.T) { membertest.Virtual(t, testNoFlushWithoutRoom) }

func testNoFlushWithoutRoom(t *testing.T) {
	m := startTight(t)
	m.fill(200_000, func(i int) (key, noise, zeros int) { return i % 500, 200, 0 })
	before := m.compactWith(tightReserve / 20)
	time.Sleep(m.member.Node().FlushInterval + 5*time.Second)
	grown := m.disk.Used(storeFiles) - before
	if deleted := m.member.Node().KV().DeletedRevision(); deleted > 0 || grown != 0 {
		t.Errorf("versions are deleted up to %d, and the store has grown by %d bytes", deleted, grown)
	}
	m.disk.Take(-tightReserve)
	m.check(m.defragment())
	m.checkValues()
}
