package mvcc

import "holdfast/internal/lib/ident"

// cacheGrowth decides by how much the cache exceeds its usual size for small rows that are written
// again and again. An example is the leases of 100,000 nodes that are renewed every ten seconds:
// searching the store for each of them takes 25 µs, more than all the rest of a renewal. Only the
// applier, the goroutine that applies committed entries, uses it.
type cacheGrowth struct {
	maxBytes int64          // beyond the usual size
	wanted   int64          // the part of maxBytes that misses have asked for
	began    ident.Revision // of the first write
	written  int64          // bytes of small records since then
}

// One miss that the largest cache would have avoided weighs as much as growthHits hits. growthMisses of them weigh as
// much as one that it would not have avoided. So random writes to ten million keys do not grow the cache.
const growthHits, growthMisses = 16, 3

// observeLookup records that the applier looked up an existing row at the published revision rev, and whether it had to
// search the store. live is the number of live keys. Each avoidable miss adds the space for its row.
func (c *rowCache) observeLookup(row Row, rev ident.Revision, searched bool, live int64) {
	n := int64(cacheHead + len(row.Encoded))
	if c == nil || n > smallRecord || row.Version == 1 { // its age does not predict the next write
		return
	}
	g, step := &c.growth, int64(c.chunkBytes)*cacheShards // one more chunk in every shard
	largest := g.maxBytes + int64(c.shards[0].maxChunks/2)*step
	switch writtenSince := float64(g.written) * float64(rev-row.Mod) / float64(rev-g.began+1); {
	case g.written < 2*largest && live*n > largest: // in a new store all rows are young
	case !searched:
		g.wanted -= n / growthHits
	case writtenSince < float64(largest):
		g.wanted += n
	default:
		g.wanted -= n * growthMisses
	}
	g.wanted = min(max(g.wanted, c.extra.Load()*step), g.maxBytes)
	c.extra.Store(g.wanted / step)
}
