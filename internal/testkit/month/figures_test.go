package month

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// figure is something that is measured once a day.
type figure struct {
	name string
	// The last days may exceed the first by slack, and by this share of the first.
	slack int
	share float64
	fills int // for so many days it grows by design
	byDay []int
}

// figures are in the order of their first measurement.
type figures []figure

// add appends the value of a day to the figure with the name of f.
func (all *figures) add(f figure, value int) {
	i := slices.IndexFunc(*all, func(other figure) bool { return other.name == f.name })
	if i < 0 {
		i, *all = len(*all), append(*all, f)
	}
	(*all)[i].byDay = append((*all)[i].byDay, value)
}

func (all figures) String() string {
	var table strings.Builder
	for _, f := range all {
		fmt.Fprintf(&table, "%-28s %6d\n", f.name, f.byDay)
	}
	return table.String()
}

// judge returns an error if the figure depends on the cluster's age (A2).
func (f figure) judge() error {
	filling := min(f.fills, len(f.byDay))
	var growth []int
	before := 0
	for _, value := range f.byDay[:filling] {
		growth, before = append(growth, value-before), value
	}
	if f.rises(growth) {
		return fmt.Errorf("%s: grows ever faster: %v", f.name, f.byDay)
	}
	if f.rises(f.byDay[max(filling-1, 0):]) {
		return fmt.Errorf("%s: grows with age: %v", f.name, f.byDay)
	}
	return nil
}

// rises reports whether each of the last values is clearly above each of the first. It takes a fifth of the values at
// both ends, so that a figure may go up and down with merges and rotations.
func (f figure) rises(values []int) bool {
	if len(values) < 2 {
		return false
	}
	n := max(1, len(values)/5)
	first, last := slices.Max(values[:n]), slices.Min(values[len(values)-n:])
	return last > first+int(f.share*float64(first))+f.slack
}

// Growth fails, unless it is even and ends with the retention.
func TestJudge(t *testing.T) {
	for _, c := range []struct {
		fills int
		byDay []int
		fails bool
	}{
		{0, []int{10, 12}, false},
		{0, []int{10, 13}, true},
		{0, []int{10, 30, 10, 30, 10, 30, 10, 30, 10, 30}, false},
		{0, []int{10, 11, 12, 13, 14, 15, 16, 17, 18, 19}, true},
		{3, []int{10, 20}, false},
		{3, []int{10, 20, 30, 30, 30}, false},
		{3, []int{10, 20, 30, 40}, true},
		{3, []int{10, 30, 60}, true},
	} {
		if err := (figure{slack: 2, fills: c.fills, byDay: c.byDay}).judge(); (err != nil) != c.fails {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
