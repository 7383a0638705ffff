package lease

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/batch"
)

// The record of a renewal has the same bytes as in the golden file, which is never written again.
// Records with other bytes are refused.
func TestGoldenRenewal(t *testing.T) {
	const path = "testdata/renewal-1.txt"
	key, record := appendRenewalKey(nil, 258), appendRenewal(nil, 61_500_000_000, []ident.LeaseID{1, -1, 7587862094592573193})
	if _, err := os.Stat(path); *writeGolden && errors.Is(err, os.ErrNotExist) {
		if err := os.WriteFile(path, fmt.Appendf(nil, "%x = %x\n%s\n", key, record, Describe(key, record)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%x = %x\n%s\n", key, record, Describe(key, record)); got != string(want) {
		t.Errorf("the record is\n%s", got)
	}
	_, text, _ := strings.Cut(strings.SplitN(string(want), "\n", 2)[0], " = ")
	v, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	r, err := decodeRenewal(key, v)
	if err != nil || r.len() != 3 || r.time() != 61_500_000_000 || r.id(1) != -1 {
		t.Errorf("%v, %v", r, err)
	}
	for i := range len(v) * 8 {
		broken := bytes.Clone(v)
		broken[i/8] ^= 1 << (i % 8)
		if _, err := decodeRenewal(key, broken); !errors.Is(err, ErrRecord) {
			t.Errorf("bit %d flipped: %v", i, err)
		}
	}
	for _, broken := range [][]byte{nil, v[:len(v)-1], v[:len(v)-8], append(bytes.Clone(v), 0), appendRenewal(nil, 5, nil)} {
		if _, err := decodeRenewal(key, broken); !errors.Is(err, ErrRecord) {
			t.Errorf("%x: %v", broken, err)
		}
	}
}

// Deadlines agree with a model for leases that are renewed together, alone, or not at all. Batches
// have several commands, and some are spilled or lost. The table is opened again several times.
func TestRenewTogether(t *testing.T) {
	forgotten := false
	for seed := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, 6))
		r := newHarness(t)
		model := map[ident.LeaseID]Lease{}
		now := uint64(0)
		compare := func(step int) {
			t.Helper()
			if r.Len() != len(model) {
				t.Fatalf("seed %d step %d: %d leases, want %d", seed, step, r.Len(), len(model))
			}
			for id, want := range model {
				if l, exists := r.Get(id); !exists || l != want {
					t.Fatalf("seed %d step %d: lease %v is %+v, want %+v", seed, step, id, l, want)
				}
			}
		}
		many := 20 + random.IntN(200)
		// Some leases are renewed often, and some seldom.
		id := func() ident.LeaseID { return ident.LeaseID(1 + random.IntN(1+random.IntN(many))) }
		for step := range 250 {
			stored := maps.Clone(model)
			w := r.Begin(r.b)
			for range 1 + random.IntN(8) {
				now += random.Uint64N(NanosPerSecond)
				if random.IntN(3) > 0 {
					ids := make([]ident.LeaseID, []int{1, minSharedRenewal - 1, minSharedRenewal, 40, 300}[random.IntN(5)])
					for i := range ids {
						ids[i] = id()
						if l, exists := model[ids[i]]; exists {
							l.Deadline = now + uint64(l.TTL)*NanosPerSecond
							model[ids[i]] = l
						}
					}
					for i, l := range w.Renew(ids, now) {
						if want, exists := model[ids[i]]; l.ID != ids[i] || exists != (l.TTL != 0) || exists && l != want {
							t.Fatalf("seed %d step %d: lease %v is renewed to %+v, want %+v", seed, step, ids[i], l, want)
						}
					}
				}
				for range random.IntN(20) {
					id := id()
					if _, exists := model[id]; exists && random.IntN(3) == 0 {
						w.Remove(id, false)
						delete(model, id)
					}
					if _, exists := model[id]; !exists && random.IntN(3) > 0 {
						model[id] = w.Grant(id, 1+random.Int64N(1000), now)
					}
				}
				if random.IntN(12) == 0 {
					r.b.Spill()
					stored = maps.Clone(model)
				}
			}
			if random.IntN(12) == 0 {
				w.Discard()
				r.b.Reset()
				r.open()
				model = stored
				compare(step)
				continue
			}
			if err := r.b.Commit(); err != nil {
				t.Fatal(err)
			}
			r.Publish(w)
			compare(step)
			forgotten = forgotten || r.renewals.first > 0
			if random.IntN(10) == 0 {
				before := r.renewals
				r.open()
				if r.renewals != before {
					t.Fatalf("seed %d step %d: renewals %+v are %+v after an opening", seed, step, before, r.renewals)
				}
				compare(step)
				r.checkOrder()
			}
		}
	}
	if !forgotten {
		t.Error("no renewal was forgotten")
	}
}

// The number of stored renewals stays limited when the size of commands varies, and when few leases
// are left.
func TestRenewalsForgotten(t *testing.T) {
	r := newHarness(t)
	ids := make([]ident.LeaseID, 4000)
	r.change(func(w *Writer) {
		for i := range ids {
			ids[i] = ident.LeaseID(i + 1)
			w.Grant(ids[i], 60, 0)
		}
	})
	now := uint64(0)
	renew := func(of []ident.LeaseID, size, times int) {
		t.Helper()
		for i := range times {
			at := i * size % len(of)
			now++
			r.change(func(w *Writer) { w.Renew(of[at:min(at+size, len(of))], now) })
			if most := 2*len(ids) + renewalSlack + size; r.renewals.leases > most {
				t.Fatalf("%d renewed leases are remembered for %d, after %d commands of %d", r.renewals.leases, r.Len(), i+1, size)
			}
		}
	}
	renew(ids, minSharedRenewal, 1000)
	renew(ids, 160, 100)
	renew(ids, minSharedRenewal, 1000)
	renew(ids, len(ids), 10)
	r.change(func(w *Writer) {
		for _, id := range ids[10:] {
			w.Remove(id, false)
		}
	})
	renew(ids[:10], 10, 1000)
	if most := 2*r.Len() + renewalSlack; r.renewals.leases > most {
		t.Errorf("%d renewed leases are remembered for %d that are left", r.renewals.leases, r.Len())
	}
}

// EachRecord returns each lease once, whether it was renewed with others or not.
func TestEachRecord(t *testing.T) {
	r := newHarness(t)
	ids := make([]ident.LeaseID, 2*minSharedRenewal)
	r.change(func(w *Writer) {
		for i := range ids {
			ids[i] = ident.LeaseID(i) - minSharedRenewal
			if ids[i] == 0 {
				ids[i] = 1 << 62
			}
			w.Grant(ids[i], 60, 0)
		}
	})
	r.change(func(w *Writer) { w.Renew(ids, 5); w.Attach(1, []byte("k")) })
	var seen []ident.LeaseID
	if err := EachRecord(r.db, func(l Lease) error { seen = append(seen, l.ID); return nil }); err != nil {
		t.Fatal(err)
	}
	slices.Sort(seen)
	slices.Sort(ids)
	if !slices.Equal(seen, ids) {
		t.Errorf("the leases %v are %v", ids, seen)
	}
}

// A discarded batch does not change the known renewals. If a renewal is missing, the table cannot
// be opened.
func TestRenewalsMissing(t *testing.T) {
	r := newHarness(t)
	ids := make([]ident.LeaseID, minSharedRenewal)
	r.change(func(w *Writer) {
		for i := range ids {
			ids[i] = ident.LeaseID(i + 1)
			w.Grant(ids[i], 60, 0)
		}
	})
	w := r.Begin(r.b)
	w.Renew(ids, 1)
	w.Discard()
	r.b.Reset()
	for now := range uint64(3) {
		r.change(func(w *Writer) { w.Renew(ids, now) })
	}
	if r.renewals != (renewals{0, 3, 3 * minSharedRenewal}) {
		t.Errorf("the renewals are %+v", r.renewals)
	}
	for name, damage := range map[string]func(b *batch.Batch){
		"a gap":         func(b *batch.Batch) { b.Delete(appendRenewalKey(nil, 1)) },
		"a short one":   func(b *batch.Batch) { b.Set(appendRenewalKey(nil, 1), appendRenewal(nil, 5, ids)[:20]) },
		"a strange key": func(b *batch.Batch) { b.Set(append(appendRenewalKey(nil, 1), 0), appendRenewal(nil, 5, ids)) },
	} {
		damage(r.b)
		if err := r.b.Commit(); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(r.db); !errors.Is(err, ErrRecord) {
			t.Errorf("%s: %v", name, err)
		}
		r.b.Delete(append(appendRenewalKey(nil, 1), 0))
		r.b.Set(appendRenewalKey(nil, 1), appendRenewal(nil, 1, ids))
		if err := r.b.Commit(); err != nil {
			t.Fatal(err)
		}
		r.open()
	}
}
