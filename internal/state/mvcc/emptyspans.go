package mvcc

import (
	"slices"
	"sort"

	"holdfast/internal/storage/store"
)

// keySpan is the part [from, to) of the versions. Both ends have the form that bounds returns: the prefix of a key, or
// the end of the family. They sort as strings in the order of the store.
type keySpan struct{ from, to string }

// keyBelow reports whether a user key sorts before one end of a keySpan.
func keyBelow(key, bound string) bool {
	return bound[0] != store.FamilyVersion || key < bound[1:len(bound)-1]
}

func (s keySpan) contains(key string) bool { return !keyBelow(key, s.from) && keyBelow(key, s.to) }

// before returns the part of s before a key that it contains, and after the part after that key. Both may be empty.
func (s keySpan) before(key string) keySpan { return keySpan{s.from, prefixOf(key)} }
func (s keySpan) after(key string) keySpan  { return keySpan{prefixOf(key) + "\x00", s.to} }

// prefixOf is appendPrefix for strings.
func prefixOf(key string) string { return string(rune(store.FamilyVersion)) + key + "\x00" }

// emptySpan is a span without a live key.
type emptySpan struct {
	keySpan
	// records estimates how many records a scan of the span steps over. No answer depends on it.
	records int
}

// useless reports whether s contains no key, or would take too much memory.
func (s emptySpan) useless() bool {
	return s.from >= s.to || max(len(s.from), len(s.to)) > maxBoundaryBytes
}

// emptySpans is a set of spans in key order, no two of which overlap or touch. Any span may be forgotten at any time.
// The set has at most maxEmptySpans, whose ends have at most maxBoundaryBytes.
type emptySpans []emptySpan

const maxEmptySpans = 4096

// add enters s, and joins it with the spans that it overlaps or touches.
func (e *emptySpans) add(s emptySpan) {
	if s.useless() {
		return
	}
	all := *e
	first := sort.Search(len(all), func(i int) bool { return all[i].to >= s.from })
	end := first
	for ; end < len(all) && all[end].from <= s.to; end++ {
		s.from, s.to = min(s.from, all[end].from), max(s.to, all[end].to)
		s.records += all[end].records
	}
	e.replace(first, end, s)
}

// cut takes key out of the span that contains it. Nobody knows on which side the records are, so each gets half.
func (e *emptySpans) cut(key string) {
	all := *e
	i := sort.Search(len(all), func(i int) bool { return keyBelow(key, all[i].to) })
	if i == len(all) || !all[i].contains(key) {
		return
	}
	s := all[i]
	sides := []emptySpan{{s.before(key), s.records / 2}, {s.after(key), s.records / 2}}
	e.replace(i, i+1, slices.DeleteFunc(sides, emptySpan.useless)...)
}

// replace is slices.Replace. If there are then too many spans, it forgets those with no more records than the median.
func (e *emptySpans) replace(first, end int, with ...emptySpan) {
	if *e = slices.Replace(*e, first, end, with...); len(*e) <= maxEmptySpans {
		return
	}
	records := make([]int, len(*e))
	for i, s := range *e {
		records[i] = s.records
	}
	slices.Sort(records)
	median := records[len(records)/2]
	*e = slices.DeleteFunc(*e, func(s emptySpan) bool { return s.records <= median })
}

// ahead returns the span that a scan enters when it moves on from a bound, cut to begin there. ok is false if there is
// none.
func (e emptySpans) ahead(bound []byte, backward bool) (s emptySpan, ok bool) {
	if backward {
		i := sort.Search(len(e), func(i int) bool { return e[i].to >= string(bound) })
		if i == len(e) || e[i].from >= string(bound) {
			return s, false
		}
		return emptySpan{keySpan{e[i].from, string(bound)}, e[i].records}, true
	}
	i := sort.Search(len(e), func(i int) bool { return e[i].to > string(bound) })
	if i == len(e) || e[i].from > string(bound) {
		return s, false
	}
	return emptySpan{keySpan{string(bound), e[i].to}, e[i].records}, true
}
