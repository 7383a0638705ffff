package mvcc

import (
	"fmt"
	"math/rand"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/testkit/wait"
)

// A pastLoad describes the writes before a compaction.
type pastLoad struct {
	name                 string
	keys, overwrites     int
	valueBytes, together int // together is the number of puts in a revision
	scattered            bool
}

// BenchmarkCompact measures the CPU time of a compaction on disk, for each version that it deletes: the sweep, and the
// merges that free the space. Run it with -benchtime=1x.
func BenchmarkCompact(b *testing.B) {
	for _, load := range []pastLoad{
		{"small loads", 15_000, 45_000, 44, 128, false},
		{"loads", 150_000, 450_000, 44, 128, false},
		{"a fifth", 50_000, 10_000, 1000, 100, true},
		{"a fiftieth", 200_000, 4000, 44, 100, true},
		{"single puts", 40_000, 200_000, 250, 1, true},
	} {
		b.Run(load.name, func(b *testing.B) {
			var sweeps, merges float64
			for range b.N {
				b.StopTimer()
				w := load.write(b)
				w.compact(w.s.Revision())
				b.StartTimer()
				start := cpu()
				w.sweep()
				swept := cpu()
				if err := w.s.Reclaim(b.Context()); err != nil {
					b.Fatal(err)
				}
				sweeps, merges = sweeps+swept-start, merges+cpu()-swept
				b.ReportMetric(float64(w.db.Bytes().Versions+w.db.Bytes().Others)/1e6, "MB-left")
				w.close(false)
			}
			b.ReportMetric(sweeps/float64(b.N*load.overwrites), "sweep-cpu-ns/version")
			b.ReportMetric(merges/float64(b.N*load.overwrites), "merge-cpu-ns/version")
		})
	}
}

// write returns a flushed store with the writes of l.
func (l pastLoad) write(b *testing.B) *harness {
	b.Chdir(b.TempDir())
	w, random := newHarness(b, vfs.Default, Options{}), rand.New(rand.NewSource(1))
	value := make([]byte, l.valueBytes)
	for at, all := 0, l.keys+l.overwrites; at < all; at += l.together {
		w.do(func(wr *Writer) {
			wr.KeepOrder()
			for i := at; i < min(at+l.together, all); i++ {
				number := uint32(i % l.keys)
				if l.scattered {
					number *= 2654435761
				}
				random.Read(value)
				wr.Replace(fmt.Appendf(nil, "/svc/settings/of/%010d", number), value, 0)
			}
		})
	}
	if err := w.db.Flush(); err != nil {
		b.Fatal(err)
	}
	wait.For(b, "the end of the merges", func() bool { return w.db.Metrics().Compact.NumInProgress == 0 })
	return w
}

// sweep deletes the compacted versions in the way that a member chooses.
func (w *harness) sweep() {
	w.rewrite(func() {})
	if _, err := w.s.Prune(w.t.Context(), nil); err != nil {
		w.t.Fatal(err)
	}
	w.deleteAll()
	if err := w.s.MeasureDropped(); err != nil {
		w.t.Fatal(err)
	}
}
