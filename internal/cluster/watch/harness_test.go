package watch

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/batch"
	"holdfast/internal/storage/store"
)

// world is a store in memory with a hub, and the log of all changes made in it.
type world struct {
	t    testing.TB
	db   *store.DB
	kv   *mvcc.Store
	hub  *Hub
	b    *batch.Batch
	stop context.CancelFunc
	done sync.WaitGroup

	// late decides for each batch whether it is applied as if no watcher wanted previous versions
	// yet. That happens when such a watcher is created while a batch is being applied. nil means
	// never.
	late func() bool

	log []change
}

// change is an event as the model sees it.
type change struct {
	rev     ident.Revision
	key     string
	value   string
	deleted bool
	create  ident.Revision
	version int64
	before  string // the previous value
	existed bool
}

func newWorld(t testing.TB, mo mvcc.Options, o Options) *world {
	t.Helper()
	fs := vfs.NewMem()
	id := ident.Identity{Cluster: 1, Member: 2, Incarnation: 3}
	err := store.Create(fs, "store", id, func(set func(key, value []byte)) error {
		set(store.AppliedKey(), store.EncodeApplied(store.Applied{Revision: mvcc.FirstRevision, Compacted: mvcc.NeverCompacted}))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t}
	if w.db, err = store.Open(fs, "store", id, store.Options{}); err != nil {
		t.Fatal(err)
	}
	if mo.RowCacheBytes == 0 {
		mo.RowCacheBytes = 1 << 20
	}
	if w.kv, err = mvcc.Open(w.db, mo); err != nil {
		t.Fatal(err)
	}
	w.b = batch.New(w.db)
	w.hub = New(w.kv, o)
	t.Cleanup(w.close)
	return w
}

// run starts the hub's catch-up loop in a goroutine.
func (w *world) run() *world {
	ctx, cancel := context.WithCancel(context.Background())
	w.stop = cancel
	w.done.Go(func() {
		if err := w.hub.Run(ctx); err != nil {
			w.t.Error(err)
		}
	})
	return w
}

func (w *world) close() {
	if w.stop != nil {
		w.stop()
		w.done.Wait()
	}
	w.db.AwaitReaders()
	if err := errors.Join(w.b.Close(), w.db.Close(false)); err != nil {
		w.t.Error(err)
	}
}

// do runs commands as one batch, commits it and passes the changes to the hub.
func (w *world) do(commands ...func(*mvcc.Writer)) {
	w.t.Helper()
	wr := w.kv.Begin(w.b, nil)
	if w.hub.WantsPrevKV() && (w.late == nil || !w.late()) {
		wr.WantPrevKV()
	}
	for _, c := range commands {
		wr.BeginCommand()
		c(wr)
		wr.EndCommand()
	}
	w.commit(wr)
	w.hub.Publish(wr.Changes())
}

// commit writes a batch to the store and publishes it there, but does not call Hub.Publish.
func (w *world) commit(wr *mvcc.Writer) {
	w.t.Helper()
	a := store.Applied{}
	wr.Fill(&a)
	w.b.Set(store.AppliedKey(), store.EncodeApplied(a))
	if err := w.b.Commit(); err != nil {
		w.t.Fatal(err)
	}
	w.kv.Publish(wr)
}

// put returns a command that puts keys, all in one revision.
func (w *world) put(value string, keys ...string) func(*mvcc.Writer) {
	return func(wr *mvcc.Writer) {
		for _, key := range keys {
			prev := wr.Replace([]byte(key), []byte(value), 0)
			c := change{rev: wr.Revision(), key: key, value: value, create: wr.Revision(), version: 1}
			if prev.Exists() {
				c.create, c.version = prev.Create, prev.Version+1
				c.before, c.existed = w.latest(key), true
			}
			w.log = append(w.log, c)
		}
	}
}

// latest returns the value of a key that exists.
func (w *world) latest(key string) string {
	for _, c := range slices.Backward(w.log) {
		if c.key == key {
			return c.value
		}
	}
	w.t.Fatalf("the key %s exists and was never put", key)
	return ""
}

// remove returns a command that deletes an interval.
func (w *world) remove(iv command.Interval) func(*mvcc.Writer) {
	return func(wr *mvcc.Writer) {
		var prev []mvcc.Row
		wr.Each(iv, func(r mvcc.Row) bool { prev = append(prev, r); return true })
		wr.DeleteRange(iv, mvcc.DeleteOptions{})
		for _, r := range prev {
			w.log = append(w.log, change{rev: wr.Revision(), key: string(r.Key()), deleted: true, before: string(r.Value()), existed: true})
		}
	}
}

func (w *world) compact(rev ident.Revision) {
	w.t.Helper()
	w.do(func(wr *mvcc.Writer) {
		if err := wr.Compact(rev); err != nil {
			w.t.Fatalf("compact %d: %v", rev, err)
		}
	})
	for {
		done, err := w.kv.CompactStep(nil)
		if err != nil {
			w.t.Fatal(err)
		}
		if done {
			return
		}
	}
}

func point(key string) command.Interval { return command.NewInterval([]byte(key), nil) }
func span(key, end string) command.Interval {
	return command.NewInterval([]byte(key), []byte(end))
}

func (c change) String() string {
	kind := "put"
	if c.deleted {
		kind = "del"
	}
	return fmt.Sprintf("%d %s %s=%s create %d version %d before %q", c.rev, kind, c.key, c.value, c.create, c.version, c.before)
}

// heap returns the bytes in use after a garbage collection.
func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
