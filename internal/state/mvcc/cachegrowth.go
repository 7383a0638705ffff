package mvcc

import "holdfast/internal/lib/ident"

// cacheGrowth decides by how much the cache exceeds its usual size for small rows that are written
// again and again. An example is the leases of 100,000 nodes that are renewed every ten seconds:
// searching the store for each of them takes 25 µs, more than all the rest of a renewal.
//
// The cache is too small if the applier often has to search for rows that were written since the cache grew last.
// Growing only helps if the largest cache would have had most of them. Their age shows that. Random writes to ten
// million keys, for example, do not grow the cache. Only the applier, the goroutine that applies committed entries,
// uses cacheGrowth.
type cacheGrowth struct {
	maxExtraChunks int            // chunks that each shard may have beyond its usual number
	began          ident.Revision // the revision at which the observation began
	grown          ident.Revision // the revision at which the cache grew last

	needed   int            // rows written since the cache grew that the applier needed
	searched int            // those of them that were not in the cache
	near     int            // rows of any age that were not in the cache, and would have been in the largest one
	age      ident.Revision // sum of the ages of the near rows
	far      int            // missed rows that the largest cache would not have had either

	// The small records written since the revision from.
	from         ident.Revision
	records      int64
	bytes        int64
	updatedBytes int64 // bytes of those that are not the first version of their key
}

const (
	// growthRows is the number of lookups between two decisions.
	growthRows = 4096
	// growthMisses lets the cache grow when more than one of this many needed rows is missing. A search
	// costs about as much as that many hits.
	growthMisses = 16
	// growthSpan is the number of revisions over which the size of written records is averaged.
	growthSpan = 1 << 16
	// growthRoom is the factor between the cache size and the size of the records that must stay in
	// it. A reused chunk keeps at most three quarters of its records.
	growthRoom = 1.5
)

// observeWrite counts a small record of n bytes that was written at rev; rewritten says that its key had an earlier
// version. The sums are halved whenever they span more than growthSpan revisions, so that recent writes weigh most.
func (g *cacheGrowth) observeWrite(n int, rev ident.Revision, rewritten bool) {
	if g.began == 0 {
		g.began, g.from = rev, rev-1
	}
	if span := rev - g.from; span > growthSpan {
		g.records /= 2
		g.bytes /= 2
		g.updatedBytes /= 2
		g.from += span / 2
	}
	g.records++
	g.bytes += int64(n)
	if rewritten {
		g.updatedBytes += int64(n)
	}
}

// observeLookup counts a lookup, at revision rev, of a small row written at mod; missed says that it was not cached.
// Now and then it returns the bytes that small records should get, otherwise 0: if misses are frequent, and a cache of
// the maximum size, largest, would have avoided three in four. live is the number of keys.
func (g *cacheGrowth) observeLookup(mod, rev ident.Revision, missed bool, largest, live int64) int64 {
	if g.maxExtraChunks == 0 || g.records == 0 {
		return 0
	}
	// This is how many revisions the largest cache would remember.
	reach := ident.Revision(float64(largest) * float64(rev-g.from+1) / float64(g.bytes+1))
	switch {
	case missed && rev-mod < reach:
		g.near++
		g.age += rev - mod
	case missed:
		g.far++
	}
	if mod <= g.grown {
		return 0
	}
	g.needed++
	if missed {
		g.searched++
	}
	// In a new store all rows are young, so their age does not show yet which are written rarely.
	// Wait, unless all live keys fit.
	if g.needed < growthRows || rev-g.began < 2*reach && live*(g.bytes/g.records) > largest {
		return 0
	}
	want := int64(0)
	if g.searched > g.needed/growthMisses && g.near > 3*g.far {
		// The size is the mean age of the avoidable misses, in revisions, times the bytes rewritten per revision.
		// Records that are written only once are evicted first, so they need no space.
		want = int64(growthRoom * float64(g.age) / float64(g.near) * float64(g.updatedBytes) / float64(rev-g.from+1))
		g.grown = rev
	}
	g.needed, g.searched, g.near, g.far, g.age = 0, 0, 0, 0, 0
	return want
}

// observeLookup records that the applier looked up an existing row at the published revision rev,
// and whether it had to search the store. live is the number of live keys. If cacheGrowth decides
// so, the space for small records grows to the size that they need, and by at least a quarter.
func (c *rowCache) observeLookup(row Row, rev ident.Revision, searched bool, live int64) {
	if c == nil || cacheHead+len(row.Encoded) > smallRecord || row.Version == 1 { // its age does not predict the next write
		return
	}
	extra, usual := int(c.extra.Load()), c.shards[0].maxChunks/2
	stepBytes := int64(c.chunkBytes) * cacheShards // of one more chunk in every shard
	if want := c.growth.observeLookup(row.Mod, rev, searched, int64(usual+c.growth.maxExtraChunks)*stepBytes, live); want > 0 {
		more := max(int(want/stepBytes)+1-usual, extra+(usual+extra+3)/4)
		c.extra.Store(int64(min(more, c.growth.maxExtraChunks)))
	}
}
