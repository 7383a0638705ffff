// Package radix sorts by numbers, such as revisions. For many elements that takes a fraction of the time of
// slices.SortFunc, and no more memory.
package radix

import "math/bits"

// digitBits is the most bits of a key that one step sorts by.
const digitBits = 8

// Sort sorts s in place by the first key, equal elements by the second, and so on. It is not stable.
//
// It is the American flag sort: a step moves each element into the bucket of its highest digit, and each bucket is then
// sorted by itself. Digits count from the smallest key, so it does not matter how large the keys are.
func Sort[T any](s []T, keys ...func(*T) uint64) {
	if len(s) < 2 || len(keys) == 0 {
		return
	}
	key := keys[0]
	low, high := key(&s[0]), key(&s[0])
	for i := range s {
		k := key(&s[i])
		low, high = min(low, k), max(high, k)
	}
	if low == high {
		Sort(s, keys[1:]...)
		return
	}
	// Few elements get few buckets.
	shift := max(0, bits.Len64(high-low)-min(digitBits, bits.Len(uint(len(s)))))
	buckets := int((high-low)>>shift) + 1

	var next, end [1 << digitBits]int // of each bucket: its first element that is not yet in place, and its end
	for i := range s {
		end[(key(&s[i])-low)>>shift]++
	}
	for b := 1; b < buckets; b++ {
		next[b], end[b] = end[b-1], end[b-1]+end[b]
	}
	for b := range buckets {
		for next[b] < end[b] {
			home := (key(&s[next[b]]) - low) >> shift
			s[next[b]], s[next[home]] = s[next[home]], s[next[b]]
			next[home]++
		}
	}
	if shift == 0 { // the elements of a bucket have the same key
		keys = keys[1:]
	}
	start := 0
	for _, stop := range end[:buckets] {
		if stop-start > 1 {
			Sort(s[start:stop], keys...)
		}
		start = stop
	}
}
