package mvcc

import (
	"fmt"
	"math/rand/v2"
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
	found, wanted, written := map[string]int{}, map[string]int{}, map[string]ident.Revision{}
	write := func(what string, n int, row []byte, again bool) {
		key := fmt.Sprintf("/registry/%s/%d", what, n)
		if again {
			b, _ := c.get([]byte(key), rev, unpackedCopy)
			wanted[what]++
			if b != nil {
				found[what]++
			}
			c.observeLookup(Row{Encoded: row, Mod: written[key], Version: 2}, rev, b == nil, int64(len(written)))
		}
		rev++
		written[key] = rev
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

// The cache keeps small rows that are written in turn beside a stream of large ones. For that it
// grows if it must, and only as far as it may.
func TestSmallRowsKeepTheirPlaceIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	for _, test := range []struct {
		leases, more, most int
		least              float64
	}{
		{leases: 20_000, more: 0, most: 32, least: 0.6},
		{leases: 20_000, more: 128, most: 48, least: 0.95},
		{leases: 50_000, more: 128, most: 96, least: 0.95},
	} {
		c := newRowCache(32<<20, int64(test.more)<<20)
		shares := controlPlaneRows(c, test.leases, 200)
		if shares["leases"] < test.least || shares["pods"] < 0.9 {
			t.Errorf("%d leases: the cache knows %.2f of the leases that are renewed and %.2f of the pods that are updated", test.leases, shares["leases"], shares["pods"])
		}
		if c.size() > test.most {
			t.Errorf("%d leases: the cache has %d MiB, want %d at most", test.leases, c.size(), test.most)
		}
	}
}

// The cache does not grow for rows that are written so rarely that it could not keep them anyway.
func TestCacheDoesNotGrowInVain(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	c := newRowCache(4<<20, 16<<20)
	r := rand.New(rand.NewPCG(1, 1))
	row := make([]byte, 500)
	written := make([]ident.Revision, 200_000)
	for rev := ident.Revision(2); rev < 1_000_000; rev++ {
		n := r.IntN(len(written))
		key := fmt.Sprint("key-", n)
		if written[n] != 0 {
			b, _ := c.get([]byte(key), rev-1, unpackedCopy)
			c.observeLookup(Row{Encoded: row, Mod: written[n], Version: 2}, rev-1, b == nil, int64(len(written)))
		}
		written[n] = rev
		c.update(hashKey([]byte(key)), key, row, rev, true)
	}
	if c.size() > 4 {
		t.Errorf("the cache has %d MiB, want the usual 4", c.size())
	}
}
