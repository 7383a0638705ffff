package admin

import (
	"testing"

	"holdfast/internal/testkit/seed"
)

// archiveSeeds returns the seeds of n archives. With the fixed seed they begin at 0.
func archiveSeeds(t *testing.T, n uint64) (seeds []uint64) {
	first := seed.Of(t) - 1
	for i := range n {
		seeds = append(seeds, first+i)
	}
	return seeds
}
