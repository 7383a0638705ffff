package maintenance

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"holdfast/internal/cli/terminal"
)

// TestSpread checks the numbers that check perf uses for its verdict.
func TestSpread(t *testing.T) {
	m := &latencies{failures: map[string]int{}}
	for _, ms := range []int{10, 10, 30, 30} {
		m.add(time.Duration(ms)*time.Millisecond, nil)
	}
	m.add(time.Hour, errors.New("it failed"))
	slowest, deviation := m.maxAndStddev()
	if slowest != 0.03 || deviation < 0.0099 || deviation > 0.0101 {
		t.Errorf("slowest %v, deviation %v", slowest, deviation)
	}
	var out bytes.Buffer
	if !m.printFailures(&terminal.Writer{Out: &out}) || out.String() != "FAIL: too many errors\nFAIL: ERROR(it failed) -> 1\n" {
		t.Errorf("said %q", out.String())
	}
}
