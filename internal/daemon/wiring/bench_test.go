package wiring

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/writeback"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// BenchmarkSnapshot measures the cost of sending a snapshot to a new member, on the real disk.
// "leader" is the leader's part alone: 1,000,000 keys with values of 256 bytes as chunks. "both"
// includes the construction of the new store.
func BenchmarkSnapshot(b *testing.B) {
	const keys = 1_000_000
	id := ident.Identity{Cluster: 1, Member: 2, Incarnation: 3}
	dir := b.TempDir()
	must(b, store.Create(vfs.Default, dir+"/from", id, func(set func(key, value []byte)) error { machine.JoiningGenesis(set); return nil }))
	db, err := store.Open(vfs.Default, dir+"/from", id, store.Options{})
	must(b, err)
	defer db.Close(false)
	value := make([]byte, 256)
	for i := range keys {
		for j := range value[:128] {
			value[j] = byte(i * (j + 7) >> 3)
		}
		key := fmt.Appendf(nil, "%c/registry/pods/default/pod-%07d", store.FamilyVersion, i)
		key = append(key, 0)
		key = append(key, bytes.Repeat([]byte{0xff}, 5)...)
		key = append(key, byte(i>>16), byte(i>>8), byte(i), 9)
		must(b, db.Set(key, value, pebble.NoSync))
	}
	must(b, db.Flush())
	cpu := func() time.Duration {
		var u syscall.Rusage
		must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	for _, whole := range []bool{false, true} {
		b.Run(map[bool]string{false: "leader", true: "both"}[whole], func(b *testing.B) {
			for round := 0; b.Loop(); round++ {
				var before, after runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&before)
				began, used := time.Now(), cpu()
				source, err := snapshot.Open(db, 1)
				must(b, err)
				path := fmt.Sprintf("%s/to-%v-%d", dir, whole, round)
				must(b, vfs.Default.MkdirAll(path, 0o700))
				builder := snapshot.NewBuilder(vfs.Default, path, id, snapshot.Expected{ID: 1, Cluster: 1}, snapshot.BuilderOptions{})
				bytes, peak := 0, uint64(0)
				for n := uint64(0); ; n++ {
					chunk, err := source.Chunk(n)
					if err == io.EOF {
						break
					}
					must(b, err)
					bytes += len(chunk)
					if whole {
						must(b, builder.Write(n, chunk))
					}
					if n%64 == 0 {
						runtime.ReadMemStats(&after)
						peak = max(peak, after.HeapInuse)
					}
				}
				if whole {
					must(b, builder.Finish())
				}
				must(b, source.Close())
				b.ReportMetric(time.Since(began).Seconds(), "s")
				b.ReportMetric((cpu() - used).Seconds(), "cpu-s")
				b.ReportMetric(float64(bytes)/1e6, "MB")
				b.ReportMetric((float64(peak)-float64(before.HeapInuse))/1e6, "heap-MB")
				must(b, vfs.Default.RemoveAll(path))
			}
		})
	}
}

// BenchmarkRemoval measures how long a sync of the log takes while tables of 16 MiB are removed, at
// once and in pieces.
func BenchmarkRemoval(b *testing.B) {
	d := compactionDebt{writers: throttle.New(), queue: writeback.New(nil)}
	d.writers.Begin()
	for name, fs := range map[string]vfs.FS{"at-once": vfs.Default, "in-pieces": d.throttle(vfs.Default)} {
		b.Run(name, func(b *testing.B) {
			const tables = 30
			dir := b.TempDir()
			path := func(i int) string { return fmt.Sprintf("%s/%06d.sst", dir, i) }
			content := make([]byte, 16<<20+777) // tables do not end at block boundaries
			for i := range tables {
				f, err := os.Create(path(i))
				must(b, err)
				_, err = f.Write(content)
				must(b, errors.Join(err, f.Sync(), f.Close()))
			}
			log, err := os.Create(dir + "/log")
			must(b, err)
			defer log.Close()
			_, err = log.Write(content)
			must(b, errors.Join(err, log.Sync()))
			removed := make(chan error, 1)
			go func() {
				var err error
				for i := range tables {
					err = errors.Join(err, fs.Remove(path(i)))
				}
				removed <- err
			}()
			var took []time.Duration
			for len(removed) == 0 {
				began := time.Now()
				_, err := log.WriteAt(content[:4096], int64(len(took)%4096)*4096)
				must(b, errors.Join(err, log.Sync()))
				took = append(took, time.Since(began))
				time.Sleep(200 * time.Microsecond)
			}
			must(b, <-removed)
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)*99/100].Microseconds())/1000, "ms/sync-p99")
		})
	}
}
