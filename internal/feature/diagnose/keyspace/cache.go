package keyspace

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"weak"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// StatsCache caches the stats of key ranges, so that the next scan reads only the ranges that have changed since. It finds those in
// the store's history, so writes pay nothing for it. Any goroutine may use it; the zero value is empty.
//
// Its memory is bounded by maxRanges, and by maxBound for each range: usually less than 1 MB.
type StatsCache struct {
	keys int64 // after which a range ends; 0 stands for rangeKeys
	mu   struct {
		sync.Mutex
		store    weak.Pointer[mvcc.Store] // does not keep the caches of a replaced store in memory
		revision ident.Revision           // at which ranges have their stats
		ranges   []rangeStats             // in order, without overlaps; never changed in place
	}
}

// rangeStats has the stats of the keys in [start, end). An empty end means no upper bound.
type rangeStats struct {
	start, end string
	Stats
}

const (
	rangeKeys = 4096 // a range with less than a sixteenth of it is read again
	maxRanges = 1 << 15
	maxBound  = 1 << 10 // length of the bounds of a range
	// maxScannedRevisions is how many revisions are looked through for changes. Beyond that, everything is read again.
	maxScannedRevisions = 1 << 20
)

// at returns the cached ranges that are valid at the revision of view. It returns none if the cache is at a later revision.
func (s *StatsCache) at(ctx context.Context, view *mvcc.View) (cachedRanges, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.store.Value() != view.Store() || view.Revision() > s.mu.revision {
		if err := s.advance(ctx, view); err != nil {
			return nil, err
		}
	}
	if view.Revision() < s.mu.revision {
		return nil, nil
	}
	return s.mu.ranges, nil
}

// advance drops the ranges that have changed up to the revision of view. The caller holds mu.
func (s *StatsCache) advance(ctx context.Context, view *mvcc.View) error {
	if s.mu.store.Value() != view.Store() {
		s.mu.store, s.mu.ranges = weak.Make(view.Store()), nil
	}
	left, err := unchanged(ctx, view, s.mu.ranges, s.mu.revision)
	if err == nil {
		s.mu.ranges, s.mu.revision = left, view.Revision()
	}
	return err
}

// unchanged returns the ranges in which no key has changed after a revision.
func unchanged(ctx context.Context, view *mvcc.View, all []rangeStats, since ident.Revision) ([]rangeStats, error) {
	if len(all) == 0 || view.Revision()-since > maxScannedRevisions {
		return nil, nil
	}
	changed := make([]bool, len(all))
	err := view.EachChanged(ctx, since, func(key []byte) {
		i := sort.Search(len(all), func(i int) bool { return all[i].start > string(key) }) - 1
		if i >= 0 && (all[i].end == "" || string(key) < all[i].end) {
			changed[i] = true
		}
	})
	if errors.Is(err, mvcc.ErrHistoryGone) {
		return nil, nil
	}
	var left []rangeStats
	for i := range all {
		if !changed[i] {
			left = append(left, all[i])
		}
	}
	return left, err
}

// add caches the stats of sorted key ranges that were read at the revision of view, in place of older ones that overlap them. The
// whole cache is valid at one revision, so it is first advanced to the store's latest, and ranges that have changed since view
// are left out. So are very small ones.
func (s *StatsCache) add(ctx context.Context, view *mvcc.View, found []rangeStats) error {
	minKeys := s.rangeSize() / 16
	found = slices.DeleteFunc(found, func(f rangeStats) bool {
		return f.Keys < minKeys || max(len(f.start), len(f.end)) > maxBound
	})
	if len(found) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	newest, err := view.Store().View()
	if err != nil {
		return err
	}
	defer newest.Close()
	if err := s.advance(ctx, newest); err != nil {
		return err
	}
	if found, err = unchanged(ctx, newest, found, view.Revision()); err != nil {
		return err
	}
	all := slices.DeleteFunc(slices.Clone(s.mu.ranges), func(old rangeStats) bool {
		i := sort.Search(len(found), func(i int) bool { return found[i].end == "" || found[i].end > old.start })
		return i < len(found) && (old.end == "" || found[i].start < old.end)
	})
	all = append(all, found...)
	slices.SortFunc(all, func(a, b rangeStats) int { return cmp.Compare(a.start, b.start) })
	s.mu.ranges = all[:min(len(all), maxRanges)]
	return nil
}

func (s *StatsCache) rangeSize() int64 { return cmp.Or(s.keys, rangeKeys) }

// cachedRanges are sorted ranges with their stats at one revision.
type cachedRanges []rangeStats

// next returns the first range within [start, end), or an empty one at end. An empty end means no upper bound.
func (k cachedRanges) next(start, end string) rangeStats {
	i := sort.Search(len(k), func(i int) bool { return k[i].start >= start })
	if i < len(k) && (end == "" || k[i].start < end && k[i].end != "" && k[i].end <= end) {
		return k[i]
	}
	return rangeStats{start: end, end: end}
}
