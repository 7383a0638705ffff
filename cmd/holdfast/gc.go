package main

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"holdfast/cmd/holdfast/latecollect"
)

// By default, the Go runtime starts a garbage collection when the heap has doubled. This wastes
// memory on the caches, which have no pointers and cost a collection nothing. And with a small
// heap, collections are too frequent. So tuneCollector allows a fixed amount of garbage. It allows more
// if a collection has more memory to scan, or if collections would take much time.

const (
	collectorInterval = time.Second // between two measurements
	minGCPercent      = 10
	maxGCPercent      = 1000

	// A collection slows down all goroutines while it runs. So there are at most maxCollectionsPerSecond in a second,
	// and they take at most collectorShare of one processor, unless that needs more than maxGarbageFactor times
	// the usual garbage.
	maxCollectionsPerSecond = 4
	collectorShare          = 0.015
	maxGarbageFactor        = 4
)

// tuneCollector adjusts GOGC to the size of the live heap until ctx ends, so that about this many
// bytes of garbage accumulate between two collections. It does nothing if the environment has GOGC.
func tuneCollector(ctx context.Context, garbage int64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	latecollect.End()
	tick := time.NewTicker(collectorInterval)
	defer tick.Stop()
	heap := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/cpu/classes/gc/total:cpu-seconds"},
	}
	metrics.Read(heap)
	currentPercent, allocated := 0, heap[2].Value.Uint64()
	var cost collectionCost
	for {
		metrics.Read(heap)
		// heap has, in order: live bytes, scanned bytes, allocated bytes,
		// collections, and their processor time.
		allocationRate := heap[2].Value.Uint64() - allocated
		allocated += allocationRate
		cost.update(heap[3].Value.Uint64(), heap[4].Value.Float64())
		percent := gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64(), allocationRate, uint64(garbage), cost.each)
		// SetGCPercent stops all goroutines for a moment, so changes of up to an eighth are ignored.
		if change := percent - currentPercent; change*8 > currentPercent || change*8 < -currentPercent {
			debug.SetGCPercent(percent)
			currentPercent = percent
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// collectionCost is a moving average of the processor time of a collection.
type collectionCost struct {
	collections uint64
	all, each   float64 // in seconds
}

// update takes the number and the processor seconds of all collections so far.
// The new ones move the average by a quarter of the difference.
func (c *collectionCost) update(collections uint64, all float64) {
	if collections > c.collections {
		c.each += ((all-c.all)/float64(collections-c.collections) - c.each) / 4
		c.collections, c.all = collections, all
	}
}

// gcPercent returns the GOGC that allows this much garbage, or as much as a collection has to scan
// if that is more. With a high allocation rate (bytes a second), it allows up to maxGarbageFactor times as much.
// A small heap with a low rate only doubles. cost is the processor time of a collection in seconds.
func gcPercent(live, scanned, allocationRate, garbage uint64, cost float64) int {
	between := max(1.0/maxCollectionsPerSecond, cost/collectorShare) // in seconds
	garbage = max(min(garbage, max(live, garbage/4)), scanned, min(uint64(float64(allocationRate)*between), maxGarbageFactor*garbage))
	return int(min(max(garbage*100/max(live, 1), minGCPercent), maxGCPercent))
}
