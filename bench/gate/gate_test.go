package gate

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSlower(t *testing.T) {
	for _, c := range []struct {
		ours, baseline, noise float64
		want                  bool
	}{
		{149, 100, 0, false},
		{150, 100, 0, true},
		{169, 100, 20, false},
		{170, 100, 20, true},
		{0, 0, 0, false},
	} {
		if Slower(c.ours, c.baseline, c.noise) != c.want {
			t.Errorf("%+v", c)
		}
	}
}

func TestMoreOften(t *testing.T) {
	for _, c := range []struct {
		ours, theirs []int
		want         bool
	}{
		{[]int{0}, []int{0}, false},
		{[]int{1, 1, 1}, []int{0, 0, 0}, true},
		{[]int{1, 0, 1}, []int{0, 0, 0}, true},
		{[]int{1, 0, 0}, []int{0, 0, 0}, false},
		{[]int{1, 1, 1}, []int{0, 1, 0}, false},
		{[]int{50}, []int{40}, false},
		{[]int{51, 90}, []int{40, 10}, true},
	} {
		if MoreOften(c.ours, c.theirs) != c.want {
			t.Errorf("%+v", c)
		}
	}
}

// A finding blocks only if it recurs in the reversed order. A run that fails is never a success.
func TestConfirm(t *testing.T) {
	for _, c := range []struct {
		runs  [][]string // a further run fails
		want  []string
		fails bool
	}{
		{runs: [][]string{nil}},
		{runs: [][]string{{"a"}, nil}},
		{runs: [][]string{{"a", "b"}, {"b", "c"}}, want: []string{"b"}},
		{runs: nil, fails: true},
		{runs: [][]string{{"a"}}, fails: true},
	} {
		made := 0
		got, err := Confirm(func(reversed bool) ([]string, error) {
			if reversed != (made == 1) {
				t.Errorf("%v: reversed is %v in run %d", c.runs, reversed, made)
			}
			if made == len(c.runs) {
				return nil, errors.New("it does not start")
			}
			made++
			return slices.Clone(c.runs[made-1]), nil
		})
		if !slices.Equal(got, c.want) || (err != nil) != c.fails || made != len(c.runs) {
			t.Errorf("%v gives %q and %v after %d runs", c.runs, got, err, made)
		}
	}
}

// Times that vary by a fifth in either direction never block an equal build, and always block one that is 2.25 times
// as slow (G4).
func TestNoiseCannotDecide(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	noisy := func(time float64) float64 { return time * (0.8 + 0.4*random.Float64()) }
	for factor, want := range map[float64]int{1: 0, 2.25: 1} {
		for range 10_000 {
			findings, _ := Confirm(func(bool) ([]string, error) {
				if Slower(noisy(factor), noisy(1), 0) {
					return []string{"slower"}, nil
				}
				return nil, nil
			})
			if len(findings) != want {
				t.Fatalf("a build that takes %v times as long has the findings %q", factor, findings)
			}
		}
	}
}
