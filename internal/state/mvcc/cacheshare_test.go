package mvcc

import (
	"fmt"
	"testing"

	"holdfast/internal/lib/ident"
)

// controlPlaneRows is the load of a Kubernetes cluster on the cache: the leases of its nodes are
// renewed every ten seconds, while pods come, are updated a few times and go, and events are
// written once. It returns the share of the rows written again that the cache still knew in the
// second half.
func controlPlaneRows(c *rowCache, leases, seconds int) map[string]float64 {
	lease, event, pod := make([]byte, 500), make([]byte, 1000), make([]byte, 10<<10)
	rev := ident.Revision(2)
	found, wanted := map[string]int{}, map[string]int{}
	write := func(what string, n int, row []byte, again bool) {
		key := fmt.Sprintf("/registry/%s/%d", what, n)
		if again {
			b, _ := c.get([]byte(key), rev, unpackedCopy)
			wanted[what]++
			if b != nil {
				found[what]++
			}
		}
		rev++
		c.update(hashKey([]byte(key)), key, row, rev, again)
	}
	for second := range seconds {
		if second == seconds/2 {
			clear(found)
			clear(wanted)
		}
		for i := range leases / 10 {
			write("leases", second%10*leases/10+i, lease, second >= 10)
			if i%5 == 0 {
				write("events", second*leases/50+i/5, event, false)
			}
			if i%20 == 0 {
				n := second*leases/200 + i/20
				write("pods", n, pod, false)
				write("pods", max(n-leases/200, 0), pod, true) // it was created a second ago
			}
		}
	}
	shares := map[string]float64{}
	for what := range wanted {
		shares[what] = float64(found[what]) / float64(wanted[what])
	}
	return shares
}

// size returns the memory of the chunks in MiB.
func (c *rowCache) size() (n int) {
	for i := range c.shards {
		n += len(c.shards[i].mu.chunks) * c.chunkBytes
	}
	return n >> 20
}

// The cache keeps small rows that are written in turn beside a stream of large ones.
func TestSmallRowsKeepTheirPlaceIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	c := newRowCache(32 << 20)
	if shares := controlPlaneRows(c, 20_000, 200); shares["leases"] < 0.6 || shares["pods"] < 0.9 || c.size() > 32 {
		t.Errorf("a cache of %d MiB knows these shares of the updated rows: %v", c.size(), shares)
	}
}
