package keyspace

import (
	"bytes"
	"context"
	"slices"
	"sort"

	"holdfast/internal/lib/codec"
	"holdfast/internal/state/mvcc"
)

// Largest are the prefixes and keys with the most bytes, the largest first. Names are whole keys.
type Largest struct {
	Prefixes []Name
	Values   []Name
	Exact    bool // the search is over
	Progress
}

// Largest finds at most limit prefixes that end with delimiter, and as many keys. It calls report with the result so far, several
// times a second and at the end.
//
// A prefix is left out if a longer one has nine tenths of its bytes, or if it has a single key.
func (s *Source) Largest(ctx context.Context, prefix, delimiter []byte, limit int, report func(Largest) error) error {
	t := prefixTree{base: len(prefix), delimiter: delimiter, prefixes: ranking{limit: limit}}
	values := ranking{limit: limit}
	progress, err := s.scan(ctx, prefix, prefix, func(row mvcc.Row) bool {
		var f Stats
		f.add(row)
		t.add(row.Key(), f)
		if values.wants(f.Bytes) {
			values.insert(Name{Name: bytes.Clone(row.Key()), Stats: f, Exact: true})
		}
		return true
	}, func(progress Progress) error {
		return report(Largest{Prefixes: t.largest(), Values: slices.Clone(values.names), Progress: progress})
	})
	if err != nil {
		return err
	}
	return report(Largest{Prefixes: t.largest(), Values: values.names, Exact: true, Progress: progress})
}

// ranking is a list of the names with the most bytes.
type ranking struct {
	limit int
	names []Name
	size  int // of the names themselves
}

// rankingBytes bounds the memory of a ranking. With long names it has fewer, but at least one.
const rankingBytes = 4 * pageBytes

// wants reports whether a name of this size would enter the ranking. Call it before insert.
func (r *ranking) wants(size int64) bool {
	return len(r.names) < r.limit || size > r.names[len(r.names)-1].Bytes
}

// insert adds a name in the order of size, largest first, and drops the smallest beyond the limits.
func (r *ranking) insert(n Name) {
	at := sort.Search(len(r.names), func(i int) bool { return r.names[i].Bytes < n.Bytes })
	if len(r.names) == r.limit {
		r.dropLast()
	}
	r.names, r.size = slices.Insert(r.names, at, n), r.size+len(n.Name)
	for r.size > rankingBytes && len(r.names) > 1 {
		r.dropLast()
		r.limit = len(r.names) // a later name must not take the place of a larger one that was dropped
	}
}

func (r *ranking) dropLast() {
	last := len(r.names) - 1
	r.size -= len(r.names[last].Name)
	r.names = slices.Delete(r.names, last, last+1)
}

// prefixTree adds up keys, which come in order, by their prefixes. It keeps only the prefixes of the last key.
type prefixTree struct {
	base      int // length of the prefix that all keys share
	delimiter []byte
	key       []byte   // the last one
	open      []branch // the prefixes of key, each longer than the one before
	prefixes  ranking  // of those that are complete
}

type branch struct {
	length       int
	requested    bool  // somebody has asked for it as a whole
	Stats              // without those of longer prefixes that are open
	largestChild int64 // bytes of the largest longer prefix
}

// maxDepth is how many prefixes of a key are added up.
const maxDepth = 32

// add counts a key under its longest prefix that ends with the delimiter. Keys come in order, so a prefix
// that this key does not share is complete, and is folded into its parent.
func (t *prefixTree) add(key []byte, f Stats) {
	same := codec.SharedPrefixLen(key, t.key)
	for len(t.open) > 0 && t.open[len(t.open)-1].length > same {
		t.open = t.fold(t.open, &t.prefixes)
	}
	t.key = append(t.key[:0], key...)
	if len(t.delimiter) == 0 {
		return
	}
	at := t.base
	if len(t.open) > 0 {
		at = t.open[len(t.open)-1].length
	}
	for len(t.open) < maxDepth {
		i := bytes.Index(key[at:], t.delimiter)
		if i < 0 {
			break
		}
		at += i + len(t.delimiter)
		t.open = append(t.open, branch{length: at})
	}
	if len(t.open) > 0 {
		t.open[len(t.open)-1].merge(f)
	}
}

// fold closes the longest open prefix: it adds its stats to its parent, and inserts it into ranked. It does not rank a
// prefix with one key that nobody requested, or one of which a child has nine tenths.
func (t *prefixTree) fold(open []branch, ranked *ranking) []branch {
	b := open[len(open)-1]
	open = open[:len(open)-1]
	if (b.Keys > 1 || b.requested) && b.largestChild*10 < b.Bytes*9 && ranked.wants(b.Bytes) {
		ranked.insert(Name{Name: bytes.Clone(t.key[:b.length]), IsPrefix: true, Stats: b.Stats, Exact: true})
	}
	if len(open) > 0 {
		up := &open[len(open)-1]
		up.merge(b.Stats)
		if b.Keys > 1 || b.requested {
			up.largestChild = max(up.largestChild, b.Bytes)
		}
	}
	return open
}

// largest returns the largest prefixes, those of the last key included.
func (t *prefixTree) largest() []Name {
	ranked := ranking{limit: t.prefixes.limit, names: slices.Clone(t.prefixes.names), size: t.prefixes.size}
	for open := slices.Clone(t.open); len(open) > 0; {
		open = t.fold(open, &ranked)
	}
	return ranked.names
}
