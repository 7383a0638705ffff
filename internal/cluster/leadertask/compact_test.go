package leadertask

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// history is a member whose revision grows by one each second.
type history struct {
	Node      // nil: the task needs no other methods
	t         *testing.T
	began     time.Time
	mu        sync.Mutex // guards the fields below
	leading   bool
	fail      error
	compacted ident.Revision
	at        []time.Duration // time of each compaction
	to        []ident.Revision
	tried     int
	follows   machine.Following

	db       *store.DB
	members  health.History
	perRev   int64          // bytes that each revision of history takes
	live     int64          // bytes of the store that no compaction frees
	failback ident.Revision // 0 if there is none
	events   []event.Event
}

func newHistory(t *testing.T) *history {
	return &history{t: t, began: time.Now(), leading: true, perRev: 1000}
}

// withStore gives the member a store, so that it remembers its earlier lives. Hours of an open store are expensive.
func (h *history) withStore() *history {
	t := h.t
	id, fs := ident.Identity{Cluster: 1, Member: 2, Incarnation: 3}, vfs.NewMem()
	if err := store.Create(fs, "store", id, nil); err != nil {
		t.Fatal(err)
	}
	db, err := store.Open(fs, "store", id, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close(false) })
	h.db = db
	return h
}

func (h *history) LogTime()                        {}
func (h *history) NextLeadership() <-chan struct{} { return nil }

func (h *history) WithStore(do func(*store.DB) error) error {
	if h.db == nil {
		return nil
	}
	return do(h.db)
}

func (h *history) HistoryReports() (members health.History) {
	h.let(func() { members = h.members })
	return members
}

func (h *history) OlderHalf(limit ident.Revision) (mvcc.Gain, error) {
	a := h.Applied()
	to := min(limit, (a.Compacted+a.Revision)/2)
	freed := max(int64(to-a.Compacted), 0) * h.perRev
	whole := h.live + int64(a.Revision-a.Compacted)*h.perRev
	return mvcc.Gain{Revision: to, Bytes: freed, Share: float64(freed) / float64(whole)}, nil
}

// start runs a compactor, as one life of the member does.
func (h *history) start(rules Retention) (c *Compactor, stop func()) {
	rules.Events = func(e event.Event) { h.let(func() { h.events = append(h.events, e) }) }
	rules.Failback = func() (from ident.Revision, possible bool) {
		h.let(func() { from, possible = h.failback, h.failback > 0 && h.compacted <= h.failback })
		return from, possible
	}
	c = tasksOf(h).Compactor(rules)
	ctx, cancel := context.WithCancel(h.t.Context())
	var running sync.WaitGroup
	running.Go(func() { c.Run(ctx) })
	return c, func() {
		synctest.Wait()
		cancel()
		running.Wait()
	}
}

func (h *history) ClusterTime() (uint64, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return uint64(time.Since(h.began)), h.leading
}
func (h *history) Applied() store.Applied {
	h.mu.Lock()
	defer h.mu.Unlock()
	return store.Applied{Revision: 1 + ident.Revision(time.Since(h.began)/time.Second), Compacted: h.compacted,
		Elapsed: uint64(time.Since(h.began))}
}

func (h *history) Following() *machine.Following {
	h.mu.Lock()
	defer h.mu.Unlock()
	follows := h.follows
	return &follows
}

// let runs do with the lock held.
func (h *history) let(do func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	do()
}

func (h *history) Propose(_ context.Context, c command.Command) (machine.Reply, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tried++
	compaction, whole, err := command.DecodeCompaction(c.Payload)
	if err != nil || !whole || c.Kind != command.KindCompact || c.AuthRevision != command.ByMember {
		h.t.Errorf("proposed is %+v, %v", c, err)
	}
	if h.fail != nil {
		return machine.Reply{}, h.fail
	}
	h.compacted = compaction.Revision
	h.at, h.to = append(h.at, time.Since(h.began)), append(h.to, compaction.Revision)
	return machine.Reply{}, nil
}

// runFor runs a compactor with these rules for d, on a member that leads.
func runFor(t *testing.T, period time.Duration, revisions int64, d time.Duration, meanwhile func(h *history)) *history {
	t.Helper()
	h := newHistory(t)
	_, stop := h.start(Retention{Period: period, Revisions: revisions})
	if meanwhile != nil {
		meanwhile(h)
	}
	time.Sleep(d - time.Since(h.began))
	stop()
	return h
}

// With a period, the first compaction comes after one period. Others follow every period, or every
// hour if the period is longer. Revisions younger than the period are always kept, and few older
// ones remain.
func TestCompactByTime(t *testing.T) {
	for _, c := range []struct{ period, interval, slack time.Duration }{
		{5 * time.Minute, 5 * time.Minute, 30 * time.Second},
		{time.Hour, time.Hour, 6 * time.Minute},
		{10 * time.Hour, time.Hour, 6 * time.Minute},
		{2 * time.Second, 2 * time.Second, 200 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := runFor(t, c.period, 0, c.period+5*c.interval+time.Second/10, nil)
			if len(h.at) != 6 {
				t.Fatalf("%v: compactions at %v", c.period, h.at)
			}
			for i, at := range h.at {
				if due := c.period + time.Duration(i)*c.interval; at < due-c.slack || at > due+c.slack || at < c.period {
					t.Errorf("%v: compaction %d is at %v, not %v", c.period, i, at, due)
				}
				kept := at - time.Duration(h.to[i]-1)*time.Second
				if kept < c.period || kept > c.period+c.slack+time.Second {
					t.Errorf("%v: at %v all but the last %v is compacted", c.period, at, kept)
				}
			}
		})
	}
}

// With a number, a compaction every five minutes keeps that many revisions.
func TestCompactByNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runFor(t, 0, 1000, 31*time.Minute, nil)
		if want := []time.Duration{20 * time.Minute, 25 * time.Minute, 30 * time.Minute}; !slices.Equal(h.at, want) {
			t.Errorf("compactions at %v", h.at)
		}
		if want := []ident.Revision{201, 501, 801}; !slices.Equal(h.to, want) {
			t.Errorf("compactions to %v", h.to)
		}
	})
}

// With both rules, a revision stays as long as one of them keeps it.
func TestCompactByBoth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runFor(t, 5*time.Minute, 1000, 21*time.Minute, nil)
		if len(h.to) != 1 {
			t.Errorf("more revisions are to be kept than five minutes hold: compactions to %v at %v", h.to, h.at)
		}
		for i, to := range h.to {
			if now := 1 + ident.Revision(h.at[i]/time.Second); now-to < 1000 {
				t.Errorf("at revision %d compacted to %d", now, to)
			}
		}
		h = runFor(t, 5*time.Minute, 10, 21*time.Minute, nil)
		for i, to := range h.to {
			if kept := h.at[i] - time.Duration(to-1)*time.Second; kept < 5*time.Minute {
				t.Errorf("at %v all but %v is compacted", h.at[i], kept)
			}
		}
		if len(h.to) != 4 {
			t.Errorf("compactions to %v at %v", h.to, h.at)
		}
	})
}

// Without a rule there is no compaction. A member that does not lead does not compact, but knows
// which revisions are old when it becomes the leader. A failed compaction is tried again soon. If a
// client has compacted already, there is nothing to do.
func TestCompactorLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if h := runFor(t, 0, 0, time.Hour, nil); h.tried != 0 {
			t.Errorf("%d compactions without a rule", h.tried)
		}
		h := runFor(t, 10*time.Minute, 0, 27*time.Minute+time.Second, func(h *history) {
			h.let(func() { h.leading = false })
			time.Sleep(24*time.Minute + time.Second)
			h.let(func() {
				if h.tried != 0 {
					t.Errorf("a member that does not lead has compacted %d times", h.tried)
				}
				h.leading = true
			})
		})
		if want := []time.Duration{25 * time.Minute}; !slices.Equal(h.at, want) || h.to[0] != 15*60+1 {
			t.Errorf("a new leader compacts at %v to %v", h.at, h.to)
		}
		h = runFor(t, 10*time.Minute, 0, 13*time.Minute+time.Second, func(h *history) {
			h.let(func() { h.fail = errors.New("no leader") })
			time.Sleep(11*time.Minute + time.Second)
			h.let(func() { h.fail = nil })
		})
		if want := []time.Duration{12 * time.Minute}; !slices.Equal(h.at, want) || h.tried != 3 {
			t.Errorf("compactions at %v, %d tried", h.at, h.tried)
		}
		h = runFor(t, 10*time.Minute, 0, 20*time.Minute-time.Second, func(h *history) {
			time.Sleep(9 * time.Minute)
			h.let(func() { h.compacted = 100_000 })
		})
		if h.tried != 0 {
			t.Errorf("%d compactions of what has been compacted", h.tried)
		}
	})
}

// A cluster that follows another store is not compacted by its own rules.
func TestNoCompactionWhileFollowing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runFor(t, 10*time.Minute, 0, 30*time.Minute-time.Second, func(h *history) {
			h.let(func() { h.follows.State = machine.Follows })
			time.Sleep(21*time.Minute + time.Second)
			h.let(func() { h.follows.State = machine.TookOver })
		})
		if want := []time.Duration{22 * time.Minute}; !slices.Equal(h.at, want) {
			t.Errorf("compactions at %v, want %v", h.at, want)
		}
	})
}

// Members that always restart within the retention compact all the same, and never too much.
func TestRetentionOutlastsRestarts(t *testing.T) {
	for _, life := range []time.Duration{2 * time.Minute, 50 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory(t).withStore()
			for time.Since(h.began) < 5*time.Hour {
				_, stop := h.start(Retention{Period: time.Hour})
				time.Sleep(life)
				stop()
			}
			if behind := h.Applied().Revision - h.compacted; behind > 2*3600 {
				t.Errorf("with lives of %v, %d s of history are kept", life, behind)
			}
			for i, to := range h.to {
				if kept := h.at[i] - time.Duration(to-1)*time.Second; kept < time.Hour {
					t.Errorf("with lives of %v, all but %v is compacted at %v", life, kept, h.at[i])
				}
			}
		})
	}
}

// A retention leaves the history that a failback needs, until the failback is over or space is short.
func TestRetentionWaitsForFailback(t *testing.T) {
	for name, end := range map[string]func(h *history){
		"follow end": func(h *history) { h.failback = 0 },
		"shortage":   func(h *history) { h.members.LeastGain = 1 },
	} {
		synctest.Test(t, func(t *testing.T) {
			h := runFor(t, time.Hour, 0, 5*time.Hour, func(h *history) {
				h.let(func() { h.failback = 100 })
				time.Sleep(4*time.Hour + time.Second)
				h.let(func() {
					if h.compacted > h.failback {
						t.Errorf("the failback is ended by compactions to %v", h.to)
					}
					end(h)
				})
			})
			if h.compacted < 3*3600 || len(h.events) > 0 != (name == "shortage") {
				t.Errorf("after %s: compactions to %v, events %v", name, h.to, h.events)
			}
		})
	}
}

// The local record keeps its format, and a damaged one is not used.
func TestCompactorRecord(t *testing.T) {
	const golden = "01" + "0000000000000007" + "0000000000000100" + "0000000000000009" + "1a33b718"
	h := newHistory(t).withStore()
	c := tasksOf(h).Compactor(Retention{Unset: true})
	c.shortage.before, c.ages.samples = 7, []revisionSample{{256, 9}, {257, 10}}
	record := c.record()
	if got := hex.EncodeToString(record); got != golden {
		t.Errorf("the format has changed: %s", got)
	}
	for _, sound := range []bool{true, false} {
		loaded := tasksOf(h).Compactor(Retention{Unset: true})
		err := errors.Join(save(h.db, record), loaded.load(h.db))
		if (err == nil) != sound || bytes.Equal(loaded.record(), c.record()) != sound {
			t.Errorf("sound: %v; loaded: %+v, %v", sound, loaded.ages, err)
		}
		record[9]++
	}
}
