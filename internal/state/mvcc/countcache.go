package mvcc

import (
	"encoding/binary"
	"sync"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// countCache caches the number of keys in an interval at a revision. The content of a revision never changes, so
// entries never become wrong. It serves clients that read a large interval in pages at one revision, as Kubernetes
// does. Each page must say how many keys the rest of the interval has, and only the first page has to count them.
// Without it, the row pages takes 1.18 times the processor time at 200,000 keys.
type countCache struct {
	mu struct {
		sync.Mutex
		counts map[string]int64
		order  []string // a ring; the oldest entry is replaced when there are countCacheEntries
		next   int
	}
}

// A countCache has at most countCacheEntries entries. The two ends of an interval have at most countCacheKeyBytes
// together.
const (
	countCacheEntries  = 256
	countCacheKeyBytes = 4 << 10
)

func newCountCache() *countCache {
	m := &countCache{}
	m.mu.counts = make(map[string]int64)
	return m
}

func (m *countCache) key(iv command.Interval, rev ident.Revision) string {
	b := make([]byte, 0, 64+len(iv.Start)+len(iv.End))
	b = append(b, byte(iv.Shape))
	b = binary.BigEndian.AppendUint64(b, uint64(rev))
	b = codec.AppendSpan(b, iv.Start)
	return string(append(b, iv.End...))
}

// get returns the number of keys in iv at rev, if it is cached. A nil countCache is valid and empty.
func (m *countCache) get(iv command.Interval, rev ident.Revision) (int64, bool) {
	if m == nil || iv.Shape == command.Point || len(iv.Start)+len(iv.End) > countCacheKeyBytes {
		return 0, false
	}
	key := m.key(iv, rev)
	m.mu.Lock()
	defer m.mu.Unlock()
	n, ok := m.mu.counts[key]
	return n, ok
}

// put records that iv has count keys at rev, and that rest of them come after lastKey, where the next page begins.
func (m *countCache) put(iv command.Interval, lastKey []byte, rev ident.Revision, count, rest int64) {
	if m == nil || iv.Shape == command.Point || len(iv.Start)+len(iv.End) > countCacheKeyBytes {
		return
	}
	thisPage := m.key(iv, rev)
	iv.Start = append(lastKey, 0)
	nextPage := m.key(iv, rev)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.set(thisPage, count)
	m.set(nextPage, rest)
}

// set adds an entry, in place of the oldest if the cache is full. The caller holds the lock.
func (m *countCache) set(key string, count int64) {
	if _, ok := m.mu.counts[key]; ok {
		return
	}
	if len(m.mu.order) < countCacheEntries {
		m.mu.order = append(m.mu.order, key)
	} else {
		delete(m.mu.counts, m.mu.order[m.mu.next])
		m.mu.order[m.mu.next] = key
		m.mu.next = (m.mu.next + 1) % countCacheEntries
	}
	m.mu.counts[key] = count
}
