package mvcc

import (
	"sync"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// countCache caches the number of keys in an interval at a revision. The content of a revision never changes, so
// entries never become wrong. It serves clients that read a large interval in pages at one revision, as Kubernetes
// does. Each page must say how many keys the rest of the interval has, and only the first page has to count them.
// Without it, the row pages takes 1.18 times the processor time at 200,000 keys.
type countCache struct {
	mu            sync.Mutex
	recent, older map[countKey]int64 // when recent is full, it takes the place of older
}

type countKey struct {
	start, end string // end is empty if the interval has none
	rev        ident.Revision
}

// Each map of a countCache has about countCacheEntries entries. The two ends of an interval have at most
// countCacheKeyBytes together.
const (
	countCacheEntries  = 256
	countCacheKeyBytes = 4 << 10
)

// get returns the number of keys in iv at rev, if it is cached. A nil countCache is valid and empty.
func (m *countCache) get(iv command.Interval, rev ident.Revision) (int64, bool) {
	if m == nil || iv.Shape == command.Point || len(iv.Start)+len(iv.End) > countCacheKeyBytes {
		return 0, false
	}
	key := countKey{string(iv.Start), string(iv.End), rev}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := max(m.recent[key], m.older[key]) // no page is followed by an empty one
	return n, n > 0
}

// put records that iv has count keys at rev, and that rest of them come after lastKey, where the next page begins.
func (m *countCache) put(iv command.Interval, lastKey []byte, rev ident.Revision, count, rest int64) {
	if m == nil || iv.Shape == command.Point || len(iv.Start)+len(iv.End) > countCacheKeyBytes {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.recent == nil || len(m.recent) >= countCacheEntries {
		m.recent, m.older = make(map[countKey]int64), m.recent
	}
	m.recent[countKey{string(iv.Start), string(iv.End), rev}] = count
	m.recent[countKey{string(lastKey) + "\x00", string(iv.End), rev}] = rest
}
