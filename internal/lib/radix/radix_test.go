package radix

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// Sort agrees with package slices, for keys of every width and for any number of equal ones.
func TestAgreesWithSlices(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		s := make([][2]uint64, random.IntN(1<<random.IntN(13)))
		base, first, second := random.Uint64(), random.IntN(65), random.IntN(65)
		for i := range s {
			s[i] = [2]uint64{base + random.Uint64()>>first, random.Uint64() >> second}
		}
		want := slices.Clone(s)
		slices.SortFunc(want, func(a, b [2]uint64) int { return slices.Compare(a[:], b[:]) })
		Sort(s, func(e *[2]uint64) uint64 { return e[0] }, func(e *[2]uint64) uint64 { return e[1] })
		if !slices.Equal(s, want) {
			t.Fatalf("%d elements with keys of %d and %d bits are not sorted", len(s), 64-first, 64-second)
		}
	}
}
