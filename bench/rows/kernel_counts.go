package rows

import (
	"fmt"
	"os"

	"holdfast/bench/usage"
)

// kernelEvents are what a write costs in the kernel. The goals are 50 calls and 20 switches, where etcd has 158 and 99.
var kernelEvents = []struct {
	metric, unit string
	ratioMark    float64
	begin        func(pids []int) (*usage.Counter, error)
}{
	{"system calls/write", "calls", 50.0 / 158, usage.CountSystemCalls},
	{"context switches/write", "switches", 20.0 / 99, usage.CountSwitches},
}

// A kernelCount is a figure whose value is being counted.
type kernelCount struct {
	figure
	counter *usage.Counter
}

// kernelCounts count the kernelEvents of all members together.
type kernelCounts []kernelCount

// countInKernel begins to count. It reports and leaves out an event that this user or this machine cannot count.
func countInKernel(pids []int) (counts kernelCounts) {
	for _, e := range kernelEvents {
		counter, err := e.begin(pids)
		if err != nil {
			fmt.Fprintf(os.Stderr, "no figure for %s: %v\n", e.metric, err)
			continue
		}
		counts = append(counts, kernelCount{figure{metric: e.metric, unit: e.unit, ratioMark: e.ratioMark}, counter})
	}
	return counts
}

// figures returns the counts so far, for each of this many writes.
func (counts kernelCounts) figures(writes float64) (figures []figure, err error) {
	for _, c := range counts {
		sum, err := c.counter.Sum()
		if err != nil {
			return nil, err
		}
		c.value = float64(sum) / writes
		figures = append(figures, c.figure)
	}
	return figures, nil
}

func (counts kernelCounts) close() {
	for _, c := range counts {
		c.counter.Close()
	}
}
