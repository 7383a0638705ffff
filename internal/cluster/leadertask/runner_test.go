package leadertask

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/batch"
	"holdfast/internal/storage/store"
)

const second = lease.NanosPerSecond

// fake is a member whose clock only the test advances and whose machine ends leases.
type fake struct {
	Node    // nil: the task needs no other methods
	t       *testing.T
	table   *lease.Table
	batch   *batch.Batch
	now     uint64
	leading bool
	fail    error
	cost    time.Duration // the applier's time for each lease
	applied time.Duration
	times   int     // calls of LogTime and KeepTime
	batches []int   // leases in each proposal
	ended   []int64 // ids of the ended leases
	mark    bool    // MarkDue
	follows machine.Following
	warmed  []string // keys that were read ahead
	pieces  []int    // how many at a time

	room      int64 // for ExpiryRoom
	postponed int
}

func newFake(t *testing.T) *fake {
	id := ident.Identity{Cluster: 1, Member: 2, Incarnation: 3}
	fs := vfs.NewMem()
	if err := store.Create(fs, "store", id, nil); err != nil {
		t.Fatal(err)
	}
	db, err := store.Open(fs, "store", id, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	table, err := lease.Open(db)
	if err != nil {
		t.Fatal(err)
	}
	f := &fake{t: t, table: table, batch: batch.New(db), leading: true}
	t.Cleanup(func() {
		if err := errors.Join(f.batch.Close(), db.Close(false)); err != nil {
			t.Error(err)
		}
	})
	return f
}

func (f *fake) ClusterTime() (uint64, bool) { return f.now, f.leading }
func (f *fake) LogTime()                    { f.times++ }
func (f *fake) KeepTime()                   { f.times++ }
func (f *fake) Leases() *lease.Table        { return f.table }
func (f *fake) ApplyTime() time.Duration    { return f.applied }

func (f *fake) ExpiryRoom() (room, floor int64) { return f.room, 1 << 20 }
func (f *fake) SetPostponed(leases int)         { f.postponed = leases }

func (f *fake) Warm(keys [][]byte) {
	f.pieces = append(f.pieces, len(keys))
	for _, key := range keys {
		f.warmed = append(f.warmed, string(key))
	}
}

func (f *fake) Following() *machine.Following { return &f.follows }

func (f *fake) MarkDue() bool { return f.mark }

func (f *fake) change(do func(w *lease.Writer)) {
	w := f.table.Begin(f.batch)
	do(w)
	if err := f.batch.Commit(); err != nil {
		f.t.Fatal(err)
	}
	f.table.Publish(w)
}

func (f *fake) Propose(_ context.Context, c command.Command) (machine.Reply, error) {
	if c.Kind != command.KindLeaseExpire {
		f.t.Errorf("a command of kind %v is proposed", c.Kind)
	}
	if f.fail != nil {
		return machine.Reply{}, f.fail
	}
	e, whole, err := command.DecodeLeaseExpire(c.Payload)
	if err != nil || !whole {
		f.t.Error(whole, err)
	}
	f.batches = append(f.batches, len(e.IDs))
	f.change(func(w *lease.Writer) {
		for _, id := range e.IDs {
			l, exists := w.Get(id)
			if !exists || l.Deadline > f.now {
				f.t.Errorf("at %d lease %+v, %v, is proposed to end", f.now, l, exists)
				continue
			}
			w.Remove(id, true)
			f.ended = append(f.ended, int64(id))
		}
	})
	f.applied += time.Duration(len(e.IDs)) * f.cost
	return machine.Reply{}, nil
}

func (f *fake) grant(n int, ttl int64) {
	f.change(func(w *lease.Writer) {
		for i := range n {
			w.Grant(ident.LeaseID(i+1), ttl, f.now)
		}
	})
}

// The leader logs the time when the members should compare (leadertask.K4). Other members do not.
func TestMark(t *testing.T) {
	f := newFake(t)
	c := expiryOf(f, clock.System())
	f.mark, f.leading = true, false
	c.runDue(t.Context())
	if f.times != 0 {
		t.Errorf("a member that does not lead has logged the time %d times", f.times)
	}
	f.leading = true
	c.runDue(t.Context())
	f.mark = false
	c.runDue(t.Context())
	if f.times != 1 {
		t.Errorf("the leader has logged the time %d times", f.times)
	}
}

// Without leases the time is not logged. With a lease it is logged at least twice in 500 ms
// (leadertask.K2). The lease ends after its TTL and the grace period, and a turn is scheduled for that
// moment.
func TestTurn(t *testing.T) {
	f := newFake(t)
	c := expiryOf(f, clock.System())
	if wait := c.runDue(t.Context()); wait != interval || f.times != 0 {
		t.Errorf("without leases: wait %v, %d times", wait, f.times)
	}
	f.grant(1, 2)
	for range 3 {
		before := f.times
		if wait := c.runDue(t.Context()); wait != interval || f.times != before+1 {
			t.Errorf("at %d: wait %v, %d times", f.now, wait, f.times)
		}
		f.now += uint64(interval)
	}
	f.now = 2*second + lease.Grace - uint64(30*time.Millisecond)
	if wait := c.runDue(t.Context()); wait != 30*time.Millisecond || len(f.batches) != 0 {
		t.Errorf("before its end: wait %v, %d proposals", wait, len(f.batches))
	}
	f.now = 2*second + lease.Grace
	if wait := c.runDue(t.Context()); wait != interval || !slices.Equal(f.ended, []int64{1}) {
		t.Errorf("at its end: wait %v, ended are %v", wait, f.ended)
	}
}

// A member that does not lead or does not know the time yet does nothing (leadertask.K1).
func TestNotLeading(t *testing.T) {
	f := newFake(t)
	f.grant(5, 1)
	f.now, f.leading = 100*second, false
	wait := expiryOf(f, clock.System()).runDue(t.Context())
	if wait != interval || f.times != 0 || len(f.batches) != 0 {
		t.Errorf("wait %v, %d times, %d proposals", wait, f.times, len(f.batches))
	}
}

// quick is a clock whose timers fire at once. It adds up their durations.
type quick struct {
	clock.Clock
	rested time.Duration
}

func (q *quick) NewTimer(d time.Duration) clock.Timer {
	q.rested += d
	return q.Clock.NewTimer(0)
}

// Many leases that expire together end in batches, each of which takes the applier a few
// milliseconds, whatever a lease costs. There are no more batches than necessary, and the pauses
// are as long as the applier's work (leadertask.K3).
func TestBatches(t *testing.T) {
	for _, cost := range []time.Duration{time.Microsecond, 20 * time.Microsecond, 400 * time.Microsecond} {
		f := newFake(t)
		f.cost = cost
		const leases = 20_000
		f.grant(leases, 1)
		f.now = 2 * second
		clock := &quick{Clock: clock.System()}
		expiryOf(f, clock).runDue(t.Context())
		if clock.rested < f.applied*9/10 || clock.rested > f.applied {
			t.Errorf("%v a lease: the applier was at work for %v, and the duty has rested %v", cost, f.applied, clock.rested)
		}
		if len(f.ended) != leases {
			t.Errorf("%v a lease: %d of %d have ended", cost, len(f.ended), leases)
		}
		slow := 0
		for _, n := range f.batches {
			if n > maxBatch {
				t.Errorf("%v a lease: a batch of %d", cost, n)
			}
			if time.Duration(n)*cost > 2*slowBatch {
				slow++
			}
		}
		if slow > 3 {
			t.Errorf("%v a lease: %d batches take longer than %v", cost, slow, 2*slowBatch)
		}
		if most := leases/maxBatch + int(time.Duration(leases)*cost/fastBatch) + 20; cost < 100*time.Microsecond && len(f.batches) > most {
			t.Errorf("%v a lease: %d batches, %d would do", cost, len(f.batches), most)
		}
	}
}

// The keys of a lease are read in small pieces before it ends, if they are many. In a large batch of leases
// nobody looks for such keys.
func TestReadAhead(t *testing.T) {
	f := newFake(t)
	attach := func(id ident.LeaseID, keys int) (attached []string) {
		f.change(func(w *lease.Writer) {
			w.Grant(id, 1, f.now)
			for i := range keys {
				attached = append(attached, fmt.Sprintf("%v/%04d", id, i))
				w.Attach(id, []byte(attached[i]))
			}
		})
		return attached
	}
	end := func() {
		f.now += 2 * second
		f.warmed, f.pieces = nil, nil
		expiryOf(f, &quick{Clock: clock.System()}).runDue(t.Context())
	}
	attach(1, aheadMinKeys-1)
	many := attach(2, 1000)
	end()
	if !slices.Equal(f.warmed, many) || slices.Max(f.pieces) > aheadPiece {
		t.Errorf("of two leases with few and with many keys, %d keys are read ahead, in pieces of %d", len(f.warmed), f.pieces)
	}
	if f.times < len(f.pieces) {
		t.Errorf("the time is logged %d times while %d pieces are read", f.times, len(f.pieces))
	}
	attach(3, aheadTotalKeys)
	attach(4, aheadTotalKeys)
	f.batches = nil
	if end(); !slices.Equal(f.batches, []int{1, 1}) {
		t.Errorf("two leases with many keys end in batches of %d", f.batches)
	}
	for id := range ident.LeaseID(firstBatch) {
		attach(id+1, aheadTotalKeys/2)
	}
	f.batches = nil
	if end(); slices.Max(f.batches) != 2 {
		t.Errorf("many leases with many keys end in batches of %d", f.batches)
	}
	if len(f.ended) != 4+firstBatch {
		t.Errorf("%d leases have ended", len(f.ended))
	}
}

// A member that does not lead also reads the keys of a lease before it ends, because it applies the same command.
func TestFollowerReadsAhead(t *testing.T) {
	f := newFake(t)
	f.leading = false
	f.change(func(w *lease.Writer) {
		w.Grant(1, 10, f.now)
		for i := range aheadMinKeys {
			w.Attach(1, []byte{'k', byte(i)})
		}
	})
	c := expiryOf(f, &quick{Clock: clock.System()})
	f.now = 9 * second
	if c.runDue(t.Context()); len(f.warmed) != 0 {
		t.Errorf("a second before the end of the lease %d keys are read", len(f.warmed))
	}
	f.now = 10*second - uint64(interval)
	if c.runDue(t.Context()); len(f.warmed) != aheadMinKeys || len(f.batches) != 0 {
		t.Errorf("directly before the end of the lease %d keys are read, and %d commands proposed", len(f.warmed), len(f.batches))
	}
}

// A failed proposal is made again later if this member still leads.
func TestFailure(t *testing.T) {
	f := newFake(t)
	f.grant(3, 1)
	c := expiryOf(f, clock.System())
	f.now, f.fail = 5*second, errors.New("no leader")
	if wait := c.runDue(t.Context()); wait != interval {
		t.Errorf("wait %v", wait)
	}
	f.fail = nil
	f.now += lease.RetryAfter
	c.runDue(t.Context())
	if len(f.ended) != 3 {
		t.Errorf("%v have ended", f.ended)
	}
}

// Run ends with its context.
func TestRunEnds(t *testing.T) {
	f := newFake(t)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- tasksOf(f).ExpireLeases(ctx, f) }()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// While the cluster follows another store, or a fence stands, no lease ends. Afterwards those whose
// time is over do.
func TestNoExpiryWhileFollowing(t *testing.T) {
	f := newFake(t)
	f.change(func(w *lease.Writer) { w.Grant(1, 1, 0) })
	f.now = 5 * second
	c := expiryOf(f, clock.System())
	for _, f.follows = range []machine.Following{{State: machine.Follows}, {State: machine.Broken}, {Fences: []uint64{1}}} {
		if next := c.runDue(t.Context()); next != interval || len(f.ended) != 0 {
			t.Errorf("%+v: the leases %v have ended, the next turn is in %v", f.follows, f.ended, next)
		}
	}
	f.follows = machine.Following{State: machine.TookOver}
	if c.runDue(t.Context()); len(f.ended) != 1 {
		t.Errorf("after the cut-over the leases %v have ended", f.ended)
	}
}

// tasksOf returns the tasks of a member, with the system's clock and no log.
func tasksOf(n Node) Tasks { return Tasks{n, zap.NewNop(), clock.System()} }

func expiryOf(f *fake, clock clock.Clock) *expiry {
	return &expiry{Tasks: Tasks{f, zap.NewNop(), clock}, state: f, batch: firstBatch}
}
