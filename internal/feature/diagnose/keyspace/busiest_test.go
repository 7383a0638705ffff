package keyspace

import (
	"context"
	"fmt"
	"testing"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

func busy(list []Busy) string {
	text := ""
	for _, b := range list {
		text += fmt.Sprintf("%s %v %d, ", b.Name, b.IsPrefix, b.Times)
	}
	return text
}

// The busiest prefixes and keys are those with the most changes. A prefix that one key explains is left
// out, and so is what the caller may not read.
func TestBusiest(t *testing.T) {
	w := newFixture(t)
	for i := range 100 {
		w.change(put("a/hot", "x"), put(fmt.Sprint("b/", i%10), "x"), put("c/secret", "x"))
	}
	written := func(s *Source) string {
		traffic, _, err := s.Written(context.Background(), nil, 1)
		if err != nil {
			t.Fatal(err)
		}
		return busy(traffic.Busiest([]byte("/"), 3))
	}
	if got, want := written(w.source(everything)), "a/hot false 100, b/ true 100, c/secret false 100, "; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got, want := written(w.source(command.Spans{{Start: "a", End: "b/3"}})), "a/hot false 100, b/ true 30, b/0 false 10, "; got != want {
		t.Errorf("of a part of the keys: %s, want %s", got, want)
	}
}

// Where there are many changes, a sample of them gives about the same numbers.
func TestBusiestOfASample(t *testing.T) {
	w := newFixture(t)
	for i := range 3 * sampledChanges / 100 {
		for k := range 100 {
			key := "often"
			if (i+k)%10 == 0 {
				key = "seldom"
			}
			w.change(put(key, "x"))
		}
	}
	traffic, _, err := w.source(everything).Written(context.Background(), nil, 1)
	if err != nil {
		t.Fatal(err)
	}
	list := traffic.Busiest([]byte("/"), 2)
	for i, want := range []int64{27 * sampledChanges / 10, 3 * sampledChanges / 10} {
		if got := list[i].Times; got < want*8/10 || got > want*12/10 {
			t.Errorf("%s: %d times, want about %d", list[i].Name, got, want)
		}
	}
}

// Large transactions do not make the sample larger, and still count in full.
func TestBusiestOfLargeTransactions(t *testing.T) {
	const revisions, perRevision = 400, 100
	w := newFixture(t)
	for i := range revisions {
		var puts []func(*mvcc.Writer)
		for k := range perRevision {
			puts = append(puts, put(fmt.Sprint("bulk/", i, "-", k), "x"))
		}
		w.change(puts...)
	}
	traffic, _, err := w.source(everything).Written(t.Context(), nil, 1)
	if err != nil {
		t.Fatal(err)
	}
	if len(traffic.times) > 2*sampledChanges {
		t.Errorf("the sample has %d keys", len(traffic.times))
	}
	if got, want := busy(traffic.Busiest([]byte("/"), 1)), fmt.Sprintf("bulk/ true %d, ", revisions*perRevision); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Lists and their pages count for the prefix that they read.
func TestBusiestReads(t *testing.T) {
	traffic := (&Source{Readable: everything}).Traffic([]byte("r/"))
	for _, c := range []struct{ key, end string }{
		{"r/pods/", "r/pods0"}, {"r/pods/x/1\x00", "r/pods0"}, {"r/pods/x/1", ""}, {"other", ""}, {"r/nodes/n1", ""}, {"r/a", "r/c"},
	} {
		traffic.Add(command.NewInterval([]byte(c.key), []byte(c.end)), 10)
	}
	want := "r/pods/ true 30, r/ true 10, r/nodes/n1 false 10, r/pods/x/1 false 10, "
	if got := busy(traffic.Busiest([]byte("/"), 5)); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
