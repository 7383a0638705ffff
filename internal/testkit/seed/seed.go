// Package seed is the source of all random choices of tests. The seed is fixed, so that a test makes the same choices
// in each run. The variable HOLDFAST_SEED names another one, to search for new faults or to repeat a failure.
//
// A seed decides what a test does, not how goroutines and processes interleave.
//
// The package imports only the standard library, so that the tests of every layer and module can use it.
package seed

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"
)

const (
	variable = "HOLDFAST_SEED"
	fixed    = 1
)

// Value returns the seed to a program that is no test.
func Value() (uint64, error) {
	text := os.Getenv(variable)
	if text == "" {
		return fixed, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", variable, err)
	}
	return n, nil
}

// Of returns the seed, and logs it. All tests get the same number, so subtests and rounds that must differ use Rand.
func Of(t testing.TB) uint64 {
	t.Helper()
	n, err := Value()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s=%d repeats the choices of this run", variable, n)
	return n
}

// generators has the *rand.Rand of each running test that has asked for one.
var generators sync.Map

// Rand returns the generator of a test, which depends on the seed and on the test's name. So subtests differ, and a
// test that runs alone makes the same choices as among others. All calls of a test return the same generator, so that
// a helper does not repeat its choices. Several goroutines may use it.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	if r, ok := generators.Load(t); ok {
		return r.(*rand.Rand)
	}
	name := fnv.New64a()
	_, _ = name.Write([]byte(t.Name())) // never fails
	r, _ := generators.LoadOrStore(t, rand.New(&locked{source: rand.NewPCG(Of(t), name.Sum64())}))
	t.Cleanup(func() { generators.Delete(t) })
	return r.(*rand.Rand)
}

// Duration draws a duration below limit from the generator of a test.
func Duration(t testing.TB, limit time.Duration) time.Duration {
	t.Helper()
	return time.Duration(Rand(t).Int64N(int64(limit)))
}

// locked is a source for several goroutines. A rand.Rand has no other state.
type locked struct {
	mu     sync.Mutex
	source rand.Source
}

func (l *locked) Uint64() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.source.Uint64()
}
