package seed

import (
	"math"
	"testing"
)

// The seed is fixed unless the variable names one. A mistyped seed is an error, because it would repeat nothing.
func TestValue(t *testing.T) {
	for text, want := range map[string]uint64{"": fixed, "0": 0, "8": 8, "18446744073709551615": math.MaxUint64} {
		t.Setenv(variable, text)
		if got := Of(t); got != want {
			t.Errorf("%q gives %d, want %d", text, got, want)
		}
	}
	for _, text := range []string{"random", "-1", "0x10", "18446744073709551616"} {
		t.Setenv(variable, text)
		if got, err := Value(); err == nil {
			t.Errorf("%q gives %d, want an error", text, got)
		}
	}
}

// named is a run of the test with this name.
type named struct {
	testing.TB
	name string
}

func (n *named) Name() string { return n.name }

// The choices depend on the seed and the test's name, and on nothing else. A second call goes on with them.
func TestRand(t *testing.T) {
	draw := func(seed, name string) [2]uint64 {
		t.Setenv(variable, seed)
		run := &named{t, name}
		return [2]uint64{Rand(run).Uint64(), Rand(run).Uint64()}
	}
	first := draw("5", "a")
	if first[0] == first[1] {
		t.Error("a second call repeats the choices")
	}
	if draw("5", "a") != first {
		t.Error("a second run makes other choices")
	}
	if draw("6", "a") == first || draw("5", "b") == first {
		t.Error("another seed or another test makes the same choices")
	}
}
