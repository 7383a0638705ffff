package mvcc

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// benchHarness returns a store with the given number of keys and of versions per key. Values have 256
// bytes, and everything is in flushed tables.
func benchHarness(b *testing.B, keys, versions int, o Options) *harness {
	w := newHarness(b, vfs.NewMem(), o)
	value := make([]byte, 256)
	for range versions {
		for at := 0; at < keys; at += 1000 {
			w.do(func(wr *Writer) {
				for i := at; i < min(at+1000, keys); i++ {
					wr.Put(benchKey(i), value, 0)
				}
			})
		}
	}
	w.close(true)
	w.open()
	b.ReportAllocs()
	b.ResetTimer()
	return w
}

// cpu returns the CPU time of the process in nanoseconds. On a busy machine it says more than
// elapsed time.
func cpu() float64 {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return float64(u.Utime.Nano() + u.Stime.Nano())
}

func benchKey(i int) []byte { return fmt.Appendf(nil, "/registry/pods/default/pod-%07d", i) }

func benchRange(b *testing.B, w *harness, q func(i int) command.Range, want int) {
	ctx := context.Background()
	start := cpu()
	defer func() { b.ReportMetric((cpu()-start)/float64(b.N), "cpu-ns/op") }()
	for i := range b.N {
		a, err := w.s.Range(ctx, q(i))
		if err != nil || a.Kvs != want {
			b.Fatal(a.Kvs, err)
		}
		a.Recycle()
	}
}

func BenchmarkPointHit(b *testing.B) {
	w := benchHarness(b, 1000, 1, Options{})
	keys := make([]command.Range, 1000)
	for i := range keys {
		keys[i] = command.Range{Interval: command.NewInterval(benchKey(i), nil)}
		w.s.Range(context.Background(), keys[i])
	}
	b.ResetTimer()
	benchRange(b, w, func(i int) command.Range { return keys[i%1000] }, 1)
}

func BenchmarkPointMiss(b *testing.B) {
	for _, versions := range []int{1, 20} {
		b.Run(fmt.Sprintf("versions=%d", versions), func(b *testing.B) {
			w := benchHarness(b, 50_000, versions, Options{RowCacheBytes: -1})
			r := rand.New(rand.NewSource(1))
			benchRange(b, w, func(int) command.Range {
				return command.Range{Interval: command.NewInterval(benchKey(r.Intn(50_000)), nil)}
			}, 1)
		})
	}
}

func BenchmarkList10000(b *testing.B) {
	for _, k := range []struct {
		name     string
		versions int // compacted if negative
		q        command.Range
		want     int
	}{
		{"whole", 1, command.Range{}, 10_000},
		{"versions=20", 20, command.Range{}, 10_000},
		{"versions=20 compacted", -20, command.Range{}, 10_000},
		{"keys-only", 1, command.Range{KeysOnly: true}, 10_000},
		{"count-only", 1, command.Range{CountOnly: true}, 0},
		{"page of 500", 1, command.Range{Limit: 500}, 500},
		{"by mod descending, 1", 1, command.Range{Limit: 1, Order: command.OrderDescend, Target: command.TargetMod}, 1},
	} {
		b.Run(k.name, func(b *testing.B) {
			w := benchHarness(b, 10_000, max(k.versions, -k.versions), Options{})
			if k.versions < 0 {
				w.compact(w.s.Revision())
				w.deleteAll()
				w.reclaim()
				b.ResetTimer()
			}
			k.q.Interval = everything
			benchRange(b, w, func(int) command.Range { return k.q }, k.want)
		})
	}
}

// BenchmarkStream measures a stream of 10,000 keys, whose chunks are released as soon as they are
// sent.
func BenchmarkStream(b *testing.B) {
	w := benchHarness(b, 10_000, 1, Options{})
	start := cpu()
	for range b.N {
		keys := 0
		err := w.s.RangeStream(context.Background(), command.Range{Interval: everything}, 1536<<10, func(a Answer) error {
			keys += a.Kvs
			a.Recycle()
			return nil
		})
		if err != nil || keys != 10_000 {
			b.Fatal(keys, err)
		}
	}
	b.ReportMetric((cpu()-start)/float64(b.N), "cpu-ns/op")
}

// BenchmarkPut measures a put of 256 bytes in batches of 100 commands. Half of the puts overwrite a
// key.
func BenchmarkPut(b *testing.B) {
	w := benchHarness(b, 50_000, 1, Options{})
	r := rand.New(rand.NewSource(1))
	value := make([]byte, 256)
	b.ResetTimer()
	start := cpu()
	defer func() { b.ReportMetric((cpu()-start)/float64(b.N), "cpu-ns/op") }()
	for i := 0; i < b.N; i += 100 {
		wr := w.s.Begin(w.b, nil)
		for range 100 {
			wr.BeginCommand()
			wr.Replace(benchKey(r.Intn(100_000)), value, 0)
			wr.EndCommand()
		}
		w.commit(wr)
	}
}

// BenchmarkPutGrowing measures a put of 256 bytes in batches of 50 commands. The store is on disk
// and grows to a million keys. The CPU time includes flushes and Pebble's compactions.
func BenchmarkPutGrowing(b *testing.B) {
	b.Chdir(b.TempDir())
	w := newHarness(b, vfs.Default, Options{})
	r := rand.New(rand.NewSource(1))
	value := make([]byte, 256)
	r.Read(value)
	b.ResetTimer()
	start := cpu()
	defer func() { b.ReportMetric((cpu()-start)/float64(b.N), "cpu-ns/op") }()
	for i := 0; i < b.N; i += 50 {
		wr := w.s.Begin(w.b, nil)
		for range 50 {
			wr.BeginCommand()
			r.Read(value[:64])
			wr.Replace(benchKey(r.Intn(1_000_000)), value, 0)
			wr.EndCommand()
		}
		w.commit(wr)
	}
}

// assembled returns a store on disk with the given number of keys. A key has 32 bytes, and its
// value 256 incompressible bytes. Each key has one version, and all tables are in the last level,
// as Pebble's compactions leave them.
func assembled(b *testing.B, keys int) *harness {
	b.Chdir(b.TempDir())
	table, err := store.CreateTable(vfs.Default, "table")
	if err != nil {
		b.Fatal(err)
	}
	noise := make([]byte, 1<<20)
	r := rand.New(rand.NewSource(1))
	r.Read(noise)
	applied := store.Applied{Revision: ident.Revision(keys + 1), Compacted: ident.Revision(keys + 1), LiveKeys: int64(keys), Versions: int64(keys)}
	var row Row
	var buffer, key []byte
	tables := []string{"table"}
	for i := range keys {
		at := r.Intn(len(noise) - 256)
		mod := ident.Revision(i + 2)
		buffer, row = appendRow(buffer[:0], scaleKey(i), noise[at:at+256], mod, mod, 1, 0)
		key = appendVersionKey(key[:0], row.Key(), mod)
		if err := table.Add(key, row.Encoded); err != nil {
			b.Fatal(err)
		}
		applied.LiveBytes += row.size()
		if table.Size() > 64<<20 {
			if err := table.Close(); err != nil {
				b.Fatal(err)
			}
			tables = append(tables, fmt.Sprint("table", i))
			if table, err = store.CreateTable(vfs.Default, tables[len(tables)-1]); err != nil {
				b.Fatal(err)
			}
		}
	}
	if err := table.Close(); err != nil {
		b.Fatal(err)
	}
	meta, err := store.CreateTable(vfs.Default, "meta")
	if err != nil {
		b.Fatal(err)
	}
	if err := errors.Join(meta.Add(store.AppliedKey(), store.EncodeApplied(applied)), meta.Close()); err != nil {
		b.Fatal(err)
	}
	if err := store.Assemble(vfs.Default, "db", testIdentity, append(tables, "meta")); err != nil {
		b.Fatal(err)
	}
	w := &harness{t: b, fs: vfs.Default}
	w.open()
	b.Cleanup(func() { w.close(false) })
	return w
}

func scaleKey(i int) []byte { return fmt.Appendf(nil, "/registry/pods/default/%09d", i) }

// BenchmarkOverwrite measures an overwrite of a random key in batches of 30 commands, in stores of
// different sizes on disk. The CPU time includes flushes, Pebble's compactions and a compaction of
// the history after every hundred thousand puts.
func BenchmarkOverwrite(b *testing.B) {
	for _, keys := range []int{10_000, 1_000_000, 10_000_000} {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			w := assembled(b, keys)
			r := rand.New(rand.NewSource(2))
			noise := make([]byte, 1<<20)
			r.Read(noise)
			b.ResetTimer()
			start := cpu()
			for i := 0; i < b.N; i += 30 {
				wr := w.s.Begin(w.b, nil)
				for range 30 {
					wr.BeginCommand()
					at := r.Intn(len(noise) - 256)
					wr.Replace(scaleKey(r.Intn(keys)), noise[at:at+256], 0)
					wr.EndCommand()
				}
				w.commit(wr)
				if i%99_990 == 99_960 {
					w.compact(w.s.Revision() - 1000)
					w.deleteAll()
				}
			}
			foreground := cpu()
			w.settle()
			b.ReportMetric((cpu()-start)/float64(b.N), "cpu-ns/op")
			b.ReportMetric((cpu()-foreground)/float64(b.N), "late-cpu-ns/op")
		})
	}
}

// settle waits until all flushes and compactions of Pebble have ended.
func (w *harness) settle() {
	if err := w.db.Flush(); err != nil {
		w.t.Fatal(err)
	}
	for m := w.db.Metrics(); m.Compact.NumInProgress > 0 || m.Flush.NumInProgress > 0; m = w.db.Metrics() {
		time.Sleep(10 * time.Millisecond)
	}
}
