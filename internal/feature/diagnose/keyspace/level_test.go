package keyspace

import (
	"context"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// model is what a store holds.
type model map[string]Stats

// level returns all names under a prefix, for a caller who may read these keys.
func (m model) level(l Level, readable command.Spans) []Name {
	var names []Name
	for _, key := range slices.Sorted(maps.Keys(m)) {
		rest, found := strings.CutPrefix(key, string(l.Prefix))
		if !found || !readable.Contain(key) {
			continue
		}
		name, below := rest, false
		if d := string(l.Delimiter); d != "" && strings.Contains(rest, d) {
			first, _, _ := strings.Cut(rest, d)
			name, below = first+d, true
		}
		if n := len(names); n == 0 || string(names[n-1].Name) != name || !below {
			names = append(names, Name{Name: []byte(name), IsPrefix: below, Exact: true})
		}
		n, f := &names[len(names)-1], m[key]
		n.Keys++
		n.Bytes += f.Bytes
		n.Changed = max(n.Changed, f.Changed)
	}
	return names
}

// all reads a level page by page.
func (s *Source) all(t *testing.T, l Level) (all []Name) {
	t.Helper()
	for {
		names, more, err := s.Names(context.Background(), l)
		if err != nil {
			t.Fatal(err)
		}
		counted := len(names)
		if counted > 0 && len(names[0].Name) == 0 {
			counted--
		}
		if counted > l.Limit || more && counted < l.Limit {
			t.Fatalf("%+v: a page of %d names, and more is %v", l, counted, more)
		}
		err = s.Measure(context.Background(), l, names, func(changed []Name) error {
			for _, c := range changed {
				if i := slices.IndexFunc(names, func(n Name) bool { return string(n.Name) == string(c.Name) }); i < 0 || !c.IsPrefix {
					t.Fatalf("figures of %q, which is not in the page or has them already", c.Name)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, names...)
		if !more {
			return all
		}
		l.After = names[len(names)-1].Name
	}
}

func show(names []Name) string {
	var b strings.Builder
	for _, n := range names {
		fmt.Fprintf(&b, "%q %v %+v %v\n", n.Name, n.IsPrefix, n.Stats, n.Exact)
	}
	return b.String()
}

// Levels of random keys have the names and figures that a walk over all keys finds, for every caller. Some
// keys change between two looks, so that a part of the earlier sums still holds.
func TestLevel(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	w := newFixture(t)
	w.sums.keys = 16
	r := rand.New(rand.NewSource(1))
	m := model{}
	const letters = "ab/\x00\xff"
	text := func(most int) string {
		b := make([]byte, r.Intn(most+1))
		for i := range b {
			b[i] = letters[r.Intn(len(letters))]
		}
		return string(b)
	}
	revision := ident.Revision(1)
	change := func() {
		key, value := "k"[:r.Intn(2)]+text(6), text(9)
		if key == "" {
			return
		}
		revision++
		w.change(put(key, value))
		m[key] = Stats{Keys: 1, Bytes: int64(len(key) + len(value)), Changed: revision}
		if r.Intn(4) == 0 {
			revision++
			w.change(remove(key))
			delete(m, key)
		}
	}
	for range 300 {
		change()
	}
	used := 0
	for range 3000 {
		if r.Intn(5) == 0 {
			change()
		}
		used += min(len(w.sums.mu.ranges), 1)
		l := Level{Prefix: []byte(text(3)), Delimiter: []byte([]string{"/", "", "ab", "\xff"}[r.Intn(4)]), Limit: 1 + r.Intn(9)}
		readable := everything
		if r.Intn(3) > 0 {
			readable = nil
			for range r.Intn(4) {
				readable = readable.Add(command.NewInterval([]byte(text(4)+"a"), []byte(text(4))))
			}
			readable = readable.Normalize()
		}
		want, got := show(m.level(l, readable)), show(w.source(readable).all(t, l))
		if got != want {
			t.Fatalf("%+v for %+v:\nhave\n%swant\n%s", l, readable, got, want)
		}
	}
	if used < 1000 {
		t.Errorf("earlier sums were there in %d of 3000 looks", used)
	}
}

// A level can be read as it was at an earlier revision.
func TestLevelOfThePast(t *testing.T) {
	w := newFixture(t)
	w.change(put("a/1", "x"), put("a/2", "x"), remove("a/1"), put("b", "x"))
	s := w.source(everything)
	s.Revision = 3
	want := "\"a/\" true {Keys:2 Bytes:8 Changed:3} true\n"
	if got := show(s.all(t, Level{Delimiter: []byte("/"), Limit: 10})); got != want {
		t.Errorf("have\n%swant\n%s", got, want)
	}
}

// The figures of a large level come in steps, and a caller who has left ends the work.
func TestMeasureEndsWithItsCaller(t *testing.T) {
	w := newFixture(t)
	w.change(func(wr *mvcc.Writer) {
		for i := range 5000 {
			wr.Put(fmt.Appendf(nil, "a/%04d", i), nil, 0)
		}
	})
	s, l := w.source(everything), Level{Delimiter: []byte("/"), Limit: 10}
	names, _, err := s.Names(context.Background(), l)
	if err != nil || len(names) != 1 || names[0].Exact {
		t.Fatalf("%v: %v", show(names), err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := s.Measure(ctx, l, names, func([]Name) error { return nil }); err != context.Canceled || names[0].Exact {
		t.Errorf("after its caller has left: %v, %v", show(names), err)
	}
}
