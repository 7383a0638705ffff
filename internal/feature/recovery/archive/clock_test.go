package archive

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"
)

// The name of a file keeps its form, and the pattern of releases up to 0.4.0 accepts it.
func TestNameWithTimes(t *testing.T) {
	const name = "0000000000000001-0000000000000002-0000000000000003-0000000000000004-" +
		"abt000000003b9aca000000000077359400"
	f := File{Start: Position{1, 2}, End: Position{3, 4}, Unique: "ab"}
	f.Times = TimeRangeOf([]RestorePoint{{Time: time.Unix(1, 0)}, {Time: time.Unix(2, 0)}})
	if parsed, ok := parseFile(Segment, name, 0); !ok || parsed != f || f.Name() != "parts/"+name {
		t.Errorf("%s is read as %+v", f.Name(), parsed)
	}
	if !regexp.MustCompile(`^([0-9a-f]{16}-){4}[0-9a-z]+$`).MatchString(name) {
		t.Error("earlier releases ignore the file")
	}
}

// A search that leaves out files by their names has the result of one that opens all, whatever the clocks did (C6).
func TestTimesInNamesChangeNoResult(t *testing.T) {
	skipped := 0
	for seed := range uint64(12) {
		p := newPast(t, seed)
		p.writeWithWrongClocks()
		files, err := p.timeline.Files(t.Context())
		check(t, err)
		unnamed := slices.Clone(files) // as an earlier release reads their names
		for i, f := range files {
			unnamed[i].Unique, unnamed[i].Times = f.Unique+f.Times.suffix(), TimeRange{}
		}
		search := func(files []File, at time.Time) string {
			s, err := p.timeline.searchTime(t.Context(), files, Progress{}, at)
			check(t, err)
			span, err := s.Result()
			return fmt.Sprint(span, positionOf(span.From), positionOf(span.To), s.Jumps, err)
		}
		offsets := []time.Duration{0, -1, 1, time.Second / 2, 3 * time.Second, time.Minute, -time.Minute}
		for range 40 {
			at := p.points[p.rng.IntN(len(p.points))].Time.Add(offsets[p.rng.IntN(len(offsets))])
			if got, want := search(files, at), search(unnamed, at); got != want {
				t.Fatalf("seed %d, %v:\n%s, want\n%s", seed, at, got, want)
			}
			chain := slices.Concat(windowFiles(files)...)
			skipped += len(chain) - len(filesToSearch(chain, at))
		}
	}
	if skipped < 1000 {
		t.Errorf("only %d files were left out", skipped)
	}
}

// writeWithWrongClocks writes a timeline with jumps of the clock, elections, overlapping files and gaps.
func (p *past) writeWithWrongClocks() {
	jumps := []time.Duration{-time.Hour, -30 * time.Second, -4 * time.Second, -2 * time.Second, time.Minute, time.Hour}
	p.base(0)
	for range 40 {
		after := len(p.points) - 1
		for range 1 + p.rng.IntN(4) {
			p.live()
			before, point := p.points[len(p.points)-2], &p.points[len(p.points)-1]
			point.Time, point.Term = before.Time.Add(time.Duration(p.rng.Int64N(2e9))), before.Term
			switch p.rng.IntN(60) {
			case 0, 1:
				point.Term++
				fallthrough
			case 2, 3:
				point.Time = point.Time.Add(jumps[p.rng.IntN(len(jumps))])
			case 4:
				point.UncertainSince = before.Position.Index
			}
		}
		switch until := len(p.points) - 1; p.rng.IntN(20) {
		case 0:
			p.base(until)
		case 1, 2:
			p.part(max(after-1, 0), until)
		default:
			p.part(after, until)
		}
	}
}
