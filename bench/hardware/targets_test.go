package main

import (
	"io"
	"testing"
	"time"
)

// Observers may cost less than half of the median latency, and no write.
func TestJudgeObservers(t *testing.T) {
	writes := func(median time.Duration, failed int) map[string]outcome {
		o := outcome{count: 3, failed: failed, took: []time.Duration{0, median, time.Second}}
		return map[string]outcome{voterWrites[0]: o, voterWrites[1]: o}
	}
	for _, c := range []struct {
		median           time.Duration
		failed, findings int
	}{{149 * time.Millisecond, 0, 0}, {150 * time.Millisecond, 0, 2}, {time.Millisecond, 1, 2}} {
		got := judgeObservers(io.Discard, writes(c.median, c.failed), writes(100*time.Millisecond, 0))
		if len(got) != c.findings {
			t.Errorf("%+v gives %q", c, got)
		}
	}
}
