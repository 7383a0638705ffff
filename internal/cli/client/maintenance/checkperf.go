package maintenance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/lib/throttle"
)

// PerfLoads are the values of --load of check perf.
var PerfLoads = map[string]CheckLoad{
	"s":  {Rate: 150, Clients: 50, Duration: time.Minute},
	"m":  {Rate: 1000, Clients: 200, Duration: time.Minute},
	"l":  {Rate: 8000, Clients: 500, Duration: time.Minute},
	"xl": {Rate: 15000, Clients: 1000, Duration: time.Minute},
}

// The conditions to pass the check.
const (
	perfShare     = 0.9 // minimal share of the load's rate
	perfSlowest   = 0.5 // maximal duration of a write, in seconds
	perfDeviation = 0.1 // maximal standard deviation, in seconds

	perfKeyBytes, perfValueBytes = 256, 1024
)

func checkPerfCommand(f *connect.Program) *cobra.Command {
	return withCheck(f, &cobra.Command{
		Use:   "perf",
		Short: "Write for a minute at a fixed rate and report whether the cluster keeps up",
		Long: `Write for a minute at a fixed rate and report whether the cluster keeps up: small 150 writes a second by 50 clients, medium
1000 by 200, large 8000 by 500, xLarge 15000 by 1000. It passes with 90% of that rate, no write slower than 500 ms,
and a standard deviation of at most 100 ms. What was written is deleted at the end, and after Ctrl-C.`,
	}, "/etcdctl-check-perf/", PerfLoads, (*checker).perf)
}

// perf writes at the rate of the load, deletes the keys, and prints whether the
// throughput, the slowest write and the standard deviation of the latency are
// within their limits.
func (c *checker) perf(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Duration)
	defer cancel()
	if err := c.checkPrefixEmpty(ctx, "'"); err != nil {
		return err
	}
	start := time.Now()
	due := func(n int) bool {
		return throttle.Sleep(ctx, time.Until(start.Add(time.Duration(n)*time.Second/time.Duration(c.Rate))))
	}
	m := c.write(ctx, perfKeyBytes, perfValueBytes, due, func(done int) string {
		return fmt.Sprintf("%v of %v, %d writes", time.Since(start).Round(time.Second), c.Duration, done)
	})
	took := time.Since(start)
	if err := c.cleanUp(); err != nil {
		return err
	}
	passed := !m.printFailures(c.out)
	rate := float64(len(m.took)) / took.Seconds()
	slowest, deviation := m.maxAndStddev()
	judge := func(failed bool, fail, pass string, value any) {
		if failed {
			pass, passed = fail, false
		}
		c.out.Printf(pass+"\n", value)
	}
	judge(rate/float64(c.Rate) <= perfShare, "FAIL: Throughput too low: %d writes/s", "PASS: Throughput is %d writes/s", int(rate)+1)
	judge(slowest > perfSlowest, "Slowest request took too long: %fs", "PASS: Slowest request took %fs", slowest)
	judge(deviation > perfDeviation, "Stddev too high: %fs", "PASS: Stddev is %fs", deviation)
	if !passed {
		c.out.Printf("FAIL\n")
		return cmdline.Exit(cmdline.ExitFailed, errors.New("the check failed"))
	}
	c.out.Printf("PASS\n")
	return c.out.Err
}
