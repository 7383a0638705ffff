package year

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"holdfast/internal/testkit/seed"
)

// A pair is two procedures of which the second comes right after the first.
type pair struct{ first, second *procedure }

func (p pair) String() string { return p.first.name + "," + p.second.name }

// A position is what a walk's further steps depend on.
type position struct {
	shape
	last *procedure // nil after the installation
}

// explore visits each pair that can follow a position, the nearest first, until visit returns false. visit also gets
// the first procedure on the way to that pair.
func explore(from position, order []*procedure, visit func(p pair, way *procedure) bool) {
	ways := map[position]*procedure{from: nil}
	for queue := []position{from}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		for _, p := range order {
			after, sensible := p.next(at.shape)
			if !sensible {
				continue
			}
			way := ways[at]
			if way == nil {
				way = p
			}
			if at.last != nil && !visit(pair{at.last, p}, way) {
				return
			}
			next := position{after, p}
			if _, seen := ways[next]; !seen {
				ways[next], queue = way, append(queue, next)
			}
		}
	}
}

// allPairs returns the pairs that make sense.
func allPairs() map[pair]bool {
	all := map[pair]bool{}
	explore(position{shape: installed}, procedures, func(p pair, _ *procedure) bool {
		all[p] = true
		return true
	})
	return all
}

// plan returns the next step on a shortest way to a wanted pair. It returns false if no such pair can follow.
func plan(from position, wanted map[pair]bool, random *rand.Rand) (s step, ok bool) {
	order := slices.Clone(procedures)
	random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	explore(from, order, func(p pair, way *procedure) bool {
		if wanted[p] {
			s.procedure = way
		}
		return s.procedure == nil
	})
	if s.procedure == nil {
		return s, false
	}
	switch circumstance := random.IntN(5); {
	case circumstance == 0 && s.is(survivesDown):
		s.down = true
	case circumstance == 1 && s.is(interruptible):
		s.middle = order[slices.IndexFunc(order, func(p *procedure) bool { return p.is(interrupts) })]
	}
	return s, true
}

// A record is a directory with an empty file for each pair that has passed. Walks that run side by side share it. The
// file's name has a hash of the pair's blocks, so a pair runs again when one of them has changed.
type record struct {
	dir    string
	manual manual
}

func (r record) file(p pair) string {
	hash := sha256.New()
	for _, name := range slices.Concat(p.first.blocks, p.second.blocks) {
		hash.Write([]byte(r.manual[name].Text))
	}
	return filepath.Join(r.dir, fmt.Sprintf("%s.%x", p, hash.Sum(nil)[:4]))
}

func (r record) add(p pair) error { return os.WriteFile(r.file(p), nil, 0o644) }

// missing returns the pairs that have not passed.
func (r record) missing() map[pair]bool {
	pairs := allPairs()
	for p := range pairs {
		if _, err := os.Stat(r.file(p)); err == nil {
			delete(pairs, p)
		}
	}
	return pairs
}

// TestPlan: walks reach every pair with few other steps, and each walk can be replayed from its list.
func TestPlan(t *testing.T) {
	wanted, taken := allPairs(), 0
	pairs := len(wanted)
	for len(wanted) > 0 {
		var steps []step
		for at := (position{shape: installed}); len(steps) < longestWalk; {
			s, ok := plan(at, wanted, seed.Rand(t))
			if !ok {
				break
			}
			delete(wanted, pair{at.last, s.procedure})
			at.shape, _ = s.next(at.shape)
			at.last, steps = s.procedure, append(steps, s)
		}
		if parsed, err := parseSteps(list(steps)); err != nil || !slices.Equal(parsed, steps) {
			t.Fatalf("%s is read as %v: %v", list(steps), parsed, err)
		}
		taken += len(steps)
	}
	t.Logf("%d pairs take %d steps", pairs, taken)
	if pairs < len(procedures)*len(procedures)*9/10 || taken > 2*pairs {
		t.Error("there are too few pairs, or they take too many steps")
	}
	for _, wrong := range []string{"fly", "encrypt,encrypt", "restore-time", "recover:down", "restart+move"} {
		if _, err := parseSteps(wrong); err == nil {
			t.Errorf("the steps %s are accepted", wrong)
		}
	}
}

// TestRecord: a pair stays passed until one of its blocks changes.
func TestRecord(t *testing.T) {
	r := record{t.TempDir(), readManual(t)}
	p := pair{procedureNamed("restart"), procedureNamed("move")}
	if err := r.add(p); err != nil {
		t.Fatal(err)
	}
	if missing := r.missing(); missing[p] || len(missing) != len(allPairs())-1 {
		t.Errorf("%d pairs are missing after %s has passed", len(missing), p)
	}
	changed := r.manual["move"]
	changed.Text += "true\n"
	r.manual["move"] = changed
	if !r.missing()[p] {
		t.Errorf("%s counts as passed although its block has changed", p)
	}
}
