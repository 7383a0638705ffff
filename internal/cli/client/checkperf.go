package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

type perfLoad struct {
	rate     int // writes per second of all clients together
	clients  int
	duration time.Duration
}

var perfLoads = map[string]perfLoad{
	"s":  {150, 50, time.Minute},
	"m":  {1000, 200, time.Minute},
	"l":  {8000, 500, time.Minute},
	"xl": {15000, 1000, time.Minute},
}

// The conditions to pass the check.
const (
	perfShare     = 0.9 // minimal share of the load's rate
	perfSlowest   = 0.5 // maximal duration of a write, in seconds
	perfDeviation = 0.1 // maximal standard deviation, in seconds

	perfKeyBytes, perfValueBytes = 256, 1024
)

func (f *program) checkPerfCommand() *cobra.Command {
	flags := &checkFlags{}
	cmd := &cobra.Command{
		Use:   "perf",
		Short: "Write for a minute at a fixed rate and report whether the cluster keeps up",
		Long: `Write for a minute at a fixed rate and report whether the cluster keeps up: small 150 writes a second by 50 clients, medium
1000 by 200, large 8000 by 500, xLarge 15000 by 1000. It passes with 90% of that rate, no write slower than 500 ms,
and a standard deviation of at most 100 ms. What was written is deleted at the end, and after Ctrl-C.`,
	}
	flags.register(cmd, "/etcdctl-check-perf/")
	cmd.RunE = action(func(cmd *cobra.Command, args []string) error {
		load, err := loadOf(perfLoads, flags.load)
		if err != nil {
			return err
		}
		c, err := f.connector(cmd)
		if err != nil {
			return err
		}
		return flags.perf(cmd, c, load)
	})
	return cmd
}

// perf writes at the rate of load, deletes the keys, and prints whether throughput and latency meet the limits above.
func (c *checkFlags) perf(cmd *cobra.Command, from *connector, load perfLoad) error {
	clients, closeAll, err := from.openMany(load.clients)
	if err != nil {
		return err
	}
	defer closeAll()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, load.duration)
	defer cancel()
	if err := c.checkPrefixEmpty(ctx, from, clients[0], "'"); err != nil {
		return err
	}
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	due := func(n int) bool {
		timer.Reset(time.Until(start.Add(time.Duration(n) * time.Second / time.Duration(load.rate))))
		select {
		case <-timer.C:
			return true
		case <-ctx.Done():
			return false
		}
	}
	m := c.write(ctx, cmd.ErrOrStderr(), clients, perfKeyBytes, perfValueBytes, due, func(done int) string {
		return fmt.Sprintf("%v of %v, %d writes", time.Since(start).Round(time.Second), load.duration, done)
	})
	took := time.Since(start)
	s := &errWriter{w: cmd.OutOrStdout()}
	if err := c.cleanUp(from, clients[0], s.w); err != nil {
		return err
	}
	passed := !m.printFailures(s)
	rate := float64(len(m.took)) / took.Seconds()
	slowest, deviation := m.maxAndStddev()
	if rate/float64(load.rate) <= perfShare {
		s.printf("FAIL: Throughput too low: %d writes/s\n", int(rate)+1)
		passed = false
	} else {
		s.printf("PASS: Throughput is %d writes/s\n", int(rate)+1)
	}
	if slowest > perfSlowest {
		s.printf("Slowest request took too long: %fs\n", slowest)
		passed = false
	} else {
		s.printf("PASS: Slowest request took %fs\n", slowest)
	}
	if deviation > perfDeviation {
		s.printf("Stddev too high: %fs\n", deviation)
		passed = false
	} else {
		s.printf("PASS: Stddev is %fs\n", deviation)
	}
	if !passed {
		s.printf("FAIL\n")
		return Exit(exitFailed, errors.New("the check failed"))
	}
	s.printf("PASS\n")
	return s.err
}
