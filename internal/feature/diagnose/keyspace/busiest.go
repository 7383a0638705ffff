package keyspace

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Busy is a key or a prefix with the number of times that it was read or written.
type Busy struct {
	Name     []byte
	IsPrefix bool // it stands for all keys that begin with it
	Times    int64
}

// Traffic counts reads or writes by key.
type Traffic struct {
	source *Source
	prefix []byte
	times  map[accessKey]int64
}

// accessKey is a key, or a prefix whose keys were read together.
type accessKey struct {
	key    string
	prefix bool
}

// Traffic returns an empty count of what happens under a prefix, as far as the caller may read it.
func (s *Source) Traffic(prefix []byte) *Traffic {
	return &Traffic{s, prefix, map[accessKey]int64{}}
}

// maxBusyKeyBytes bounds the memory of a Traffic. A key that is longer than its prefix by more counts as
// a prefix of that length.
const maxBusyKeyBytes = 1 << 10

// Add counts so many reads or writes of a key or a range. A range counts for the prefix that its keys share. Keys that the caller
// may not read, or that lie outside t.prefix, are ignored.
func (t *Traffic) Add(i command.Interval, times int64) {
	if !t.source.Readable.Cover(i) {
		return
	}
	name, isPrefix := NameOf(i)
	if maxLen := len(t.prefix) + maxBusyKeyBytes; len(name) > maxLen {
		name, isPrefix = name[:maxLen], true
	}
	if bytes.HasPrefix(name, t.prefix) {
		t.times[accessKey{string(name), isPrefix}] += times
	}
}

// NameOf returns the only key of an interval, or the prefix that its keys share.
func NameOf(i command.Interval) (name []byte, isPrefix bool) {
	if i.Shape == command.Point {
		return i.Start, false
	}
	return commonPrefix(i), true
}

// commonPrefix returns the longest prefix that all keys of an interval share. That includes the byte which etcd's prefix ranges
// increment for their end: ["a/b", "a0") gives "a/". So all pages of a paginated list have the same prefix.
func commonPrefix(i command.Interval) []byte {
	if i.Shape == command.From {
		return nil
	}
	n := codec.SharedPrefixLen(i.Start, i.End)
	if n < len(i.Start) && n+1 == len(i.End) && i.Start[n]+1 == i.End[n] {
		n++
	}
	return i.Start[:n]
}

const (
	// sampledChanges is about how many changes Written looks at.
	sampledChanges = 10_000
	// probedRevisions is from how many revisions it estimates the number of all changes.
	probedRevisions = 100
)

// Written counts the changes after a revision, or a sample of them if there are many. It returns the
// revision after which they are known.
func (s *Source) Written(ctx context.Context, prefix []byte, since ident.Revision) (*Traffic, ident.Revision, error) {
	revisions, err := s.revisionsToSample(ctx, since)
	if err != nil {
		return nil, 0, err
	}
	t := s.Traffic(prefix)
	from, every, err := s.View.SampleChanges(ctx, since, revisions, func(key []byte) {
		t.Add(command.Interval{Shape: command.Point, Start: key}, 1)
	})
	for key := range t.times {
		t.times[key] *= every
	}
	return t, from, err
}

// revisionsToSample returns how many of the revisions after since have about sampledChanges changes. A revision of a
// bulk load has a hundred times as many as that of a put.
func (s *Source) revisionsToSample(ctx context.Context, since ident.Revision) (int64, error) {
	var probed int64
	from, every, err := s.View.SampleChanges(ctx, since, probedRevisions, func([]byte) { probed++ })
	if err != nil || probed == 0 {
		return sampledChanges, err
	}
	revisions := int64(s.View.Revision() - from)
	return max(sampledChanges*revisions/(probed*every), 1), nil
}

// Busiest returns at most limit keys and prefixes, those with the most accesses first. A prefix is left out if nine tenths of its
// accesses are to one longer prefix or key, which says more.
func (t *Traffic) Busiest(delimiter []byte, limit int) []Busy {
	sums := prefixTree{base: len(t.prefix), delimiter: delimiter, prefixes: ranking{limit: limit}}
	all := slices.SortedFunc(maps.Keys(t.times), func(a, b accessKey) int { return cmp.Compare(a.key, b.key) })
	for _, one := range all {
		sums.addAccess(one, t.times[one])
	}
	names := sums.largest()
	busiest := make([]Busy, len(names))
	for i, n := range names {
		busiest[i] = Busy{n.Name, n.IsPrefix, n.Bytes}
	}
	return busiest
}

// addAccess counts the accesses to a key or a prefix. The tree is made to sum sizes, so they go in as Bytes. A key is ranked at
// once. A prefix that is a node of the tree is only marked, and is ranked when that node is complete.
func (t *prefixTree) addAccess(one accessKey, times int64) {
	f := Stats{Keys: 1, Bytes: times}
	t.add([]byte(one.key), f)
	var last *branch
	if len(t.open) > 0 {
		last = &t.open[len(t.open)-1]
	}
	switch {
	case last != nil && one.prefix && last.length == len(one.key):
		last.requested = true
		return
	case last != nil:
		last.largestChild = max(last.largestChild, times)
	}
	if t.prefixes.wants(times) {
		t.prefixes.insert(Name{Name: []byte(one.key), IsPrefix: one.prefix, Stats: f})
	}
}
