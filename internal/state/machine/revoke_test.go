package machine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// The revocation of a large lease deletes exactly its keys, whether they are neighbours, have other
// keys between them, or change from one to the other. Some keys are in the same batch, and the
// batch spills.
func TestLargeRevocation(t *testing.T) {
	for name, foreign := range map[string]func(rng *rand.Rand, i int) bool{
		"neighbours":   func(*rand.Rand, int) bool { return false },
		"mixed":        func(rng *rand.Rand, _ int) bool { return rng.IntN(3) == 0 },
		"sparse later": func(rng *rand.Rand, i int) bool { return i > 5000 && rng.IntN(10) > 0 },
	} {
		t.Run(name, func(t *testing.T) {
			r := createHarness(t, vfs.NewMem(), mvcc.Options{SpillBytes: 20 << 10}, Options{})
			defer r.close(false)
			r.do(&command.LeaseGrant{ID: 1, TTL: 100})
			rng := rand.New(rand.NewPCG(1, 2))
			var puts []any
			var kept int64
			for i := range 9000 {
				p := &command.Put{Key: fmt.Appendf(nil, "k%05d", i), Value: []byte("v"), Lease: 1}
				if foreign(rng, i) {
					p.Lease, kept = 0, kept+1
				}
				puts = append(puts, p)
			}
			rng.Shuffle(len(puts), func(i, j int) { puts[i], puts[j] = puts[j], puts[i] })
			for part := range slices.Chunk(puts[100:], 1000) {
				r.apply(r.pack(part...))
			}
			r.apply(r.pack(puts[:100]...), r.pack(&command.LeaseRevoke{ID: 1}))
			if got := r.State().LiveKeys; got != kept {
				t.Errorf("%d keys are left, want %d", got, kept)
			}
			problem := func(text string) { t.Fatal(text) }
			if err := r.kv.Check(t.Context(), problem); err != nil {
				t.Fatal(err)
			}
			if err := CheckLeases(t.Context(), r.Leases(), r.kv, problem); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A large command reports its progress long before its batch is full. On a busy machine, filling a batch can take
// longer than the timeout of a request.
func TestProgressWithoutSpill(t *testing.T) {
	const keys = 3000
	for name, c := range map[string]any{
		"deletion":   &command.DeleteRange{Interval: span("k", "l")},
		"revocation": &command.LeaseRevoke{ID: 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := createHarness(t, vfs.NewMem(), mvcc.Options{}, Options{Spilled: func() { t.Error("the batch has spilled") }})
			defer r.close(false)
			puts := []any{&command.LeaseGrant{ID: 1, TTL: 100}}
			for i := range keys {
				puts = append(puts, &command.Put{Key: fmt.Appendf(nil, "k%05d", i), Lease: 1})
			}
			for part := range slices.Chunk(puts, 1000) {
				r.apply(r.pack(part...))
			}
			reports := 0
			p := r.Begin(Local{Progress: func() { reports++ }})
			if err := errors.Join(p.Apply(Entry{r.next(), r.pack(c)}), p.Commit()); err != nil {
				t.Fatal(err)
			}
			if left := r.State().LiveKeys; left != 0 || reports < keys/1000 {
				t.Errorf("%d keys are left, and progress was reported %d times", left, reports)
			}
		})
	}
}
