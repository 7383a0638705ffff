package stats

import (
	"testing"
	"time"
)

// TestHistogram checks that percentiles are accurate to within a bucket.
func TestHistogram(t *testing.T) {
	var all, even, odd Histogram
	var exact []time.Duration
	for i := range 10_000 {
		d := time.Duration(i*i) * 7 * time.Microsecond // up to 700 s
		exact = append(exact, d)
		if i%2 == 0 {
			even.Add(d)
		} else {
			odd.Add(d)
		}
	}
	all.Merge(&even)
	all.Merge(&odd)
	for _, share := range []float64{0.001, 0.5, 0.99, 0.999} {
		got, want := all.Percentile(share), Percentile(exact, share)
		if got < want || float64(got-want) > 0.017*float64(want)+float64(histogramUnit) {
			t.Errorf("%v of all is %v, want %v", share, got, want)
		}
	}
	if got := all.Percentile(1); got != exact[len(exact)-1] {
		t.Errorf("the longest is %v, want %v", got, exact[len(exact)-1])
	}
	if got := all.Count(); got != len(exact) {
		t.Errorf("%d durations were counted, want %d", got, len(exact))
	}
	if got := new(Histogram).Percentile(0.5); got != 0 {
		t.Errorf("of none: %v", got)
	}
}

// TestHistogramBuckets checks that there are no gaps between buckets, and that every duration has
// one.
func TestHistogramBuckets(t *testing.T) {
	for i := range histogramBuckets - 1 {
		if got := bucketOf(bucketEnd(i)); got != i {
			t.Fatalf("the end of bucket %d lies in bucket %d", i, got)
		}
		if got := bucketOf(bucketEnd(i) + 1); got != i+1 {
			t.Fatalf("what follows bucket %d lies in bucket %d", i, got)
		}
	}
	for _, d := range []time.Duration{-time.Second, 1000 * time.Hour} {
		if i := bucketOf(d); i < 0 || i >= histogramBuckets {
			t.Errorf("%v lies in bucket %d", d, i)
		}
	}
}
