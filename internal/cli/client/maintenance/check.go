package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/shell"
)

// checker is a run of "check perf" or "check datascale", which write test keys under prefix and delete them.
type checker struct {
	CheckLoad
	prefix                  string
	autoCompact, autoDefrag bool

	from    *connect.Connector
	writers []*clientv3.Client // each with its own connection
	out     *terminal.Writer
	stderr  io.Writer
}

// CheckLoad says how much a check writes: a number of keys, or at a rate for a duration.
type CheckLoad struct {
	Clients, Keys int
	Rate          int // writes per second of all clients together
	Duration      time.Duration
}

// CheckCommand returns the command check.
func CheckCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check <subcommand>",
		Short: "Test the cluster's performance and memory use: perf, datascale",
	}
	cmd.AddCommand(checkPerfCommand(f), checkDatascaleCommand(f))
	return cmd
}

// withCheck completes cmd as a subcommand of check. It adds the flags, and an
// action that opens as many clients as --load selects from loads and then calls
// run. prefix is the default of --prefix.
func withCheck(f *connect.Program, cmd *cobra.Command, prefix string, loads map[string]CheckLoad, run func(*checker, context.Context) error) *cobra.Command {
	c, flags := &checker{}, cmd.Flags()
	load := flags.String("load", "s", "how much to write: s(mall), m(edium), l(arge) or xl(arge)")
	flags.StringVar(&c.prefix, "prefix", prefix, "prefix of the test keys; all keys with this prefix are deleted at the end")
	flags.BoolVar(&c.autoCompact, "auto-compact", false, "compact the history at the end")
	flags.BoolVar(&c.autoDefrag, "auto-defrag", false, "defragment the members at the end")
	cmdline.CompleteWith(cmd, "load", "small", "medium", "large", "xLarge")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, _ []string) (err error) {
		short := map[string]string{"small": "s", "medium": "m", "large": "l", "xLarge": "xl"}[*load]
		if c.CheckLoad = loads[cmp.Or(short, *load)]; c.Clients == 0 {
			return cmdline.WithExitCode(cmdline.ExitBadFeature, fmt.Errorf("unknown load option %v", *load))
		}
		if c.from, err = f.Connector(cmd); err != nil {
			return err
		}
		for range c.Clients {
			client, err := c.from.Open(c.from.Spec.Endpoints...)
			if err != nil {
				return err
			}
			defer client.Close()
			c.writers = append(c.writers, client)
		}
		c.out, c.stderr = &terminal.Writer{Out: cmd.OutOrStdout()}, cmd.ErrOrStderr()
		ctx, stop := cmdline.UntilSignal(context.Background())
		defer stop()
		return run(c, ctx)
	})
	return cmd
}

// checkPrefixEmpty fails if keys have the prefix, because the check would
// delete them. Under the name etcdctl (Diagnoses is false) the message is that
// tool's, which puts quote around the suggested command.
func (c *checker) checkPrefixEmpty(ctx context.Context, quote string) error {
	resp, err := c.writers[0].Get(ctx, c.prefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
	if err != nil {
		return cmdline.WithExitCode(cmdline.ExitFailed, err)
	}
	if len(resp.Kvs) > 0 && c.from.Diagnoses {
		return cmdline.WithExitCode(cmdline.ExitBadInput, fmt.Errorf("prefix %q has keys, which would be deleted at the end: choose another with --prefix",
			c.prefix))
	}
	if len(resp.Kvs) > 0 {
		return cmdline.WithExitCode(cmdline.ExitBadInput, fmt.Errorf("prefix %q has keys. Delete with %setcdctl del --prefix %s%s first", c.prefix, quote, c.prefix, quote))
	}
	return nil
}

// latencies collects the durations of requests. Its methods may be called from any goroutine.
type latencies struct {
	mu       sync.Mutex
	took     []time.Duration // durations of successful requests
	failures map[string]int
}

func (m *latencies) add(took time.Duration, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.failures[err.Error()]++
		return
	}
	m.took = append(m.took, took)
}

func (m *latencies) succeeded() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.took)
}

// maxAndStddev returns the slowest duration and the standard deviation, in seconds.
func (m *latencies) maxAndStddev() (slowest, deviation float64) {
	if len(m.took) == 0 {
		return 0, 0
	}
	var sum float64
	for _, t := range m.took {
		sum += t.Seconds()
		slowest = max(slowest, t.Seconds())
	}
	mean, squares := sum/float64(len(m.took)), 0.0
	for _, t := range m.took {
		squares += (t.Seconds() - mean) * (t.Seconds() - mean)
	}
	return slowest, math.Sqrt(squares / float64(len(m.took)))
}

// printFailures prints the errors and their numbers. It reports whether there were any.
func (m *latencies) printFailures(s *terminal.Writer) bool {
	if len(m.failures) == 0 {
		return false
	}
	s.Printf("FAIL: too many errors\n")
	for _, text := range slices.Sorted(maps.Keys(m.failures)) {
		s.Printf("FAIL: ERROR(%v) -> %d\n", text, m.failures[text])
	}
	return true
}

// write puts values under random keys with all clients concurrently, until next returns false or ctx ends. next is
// called before each write with its number, and may wait. progress returns the text for the progress display.
func (c *checker) write(ctx context.Context, keyBytes, valueBytes int, next func(n int) bool, progress func(done int) string) *latencies {
	m := &latencies{failures: map[string]int{}}
	bar := terminal.NewProgress(c.stderr)
	puts := make(chan clientv3.Op, c.Clients)
	// After ctx has ended, current writes may still complete, so that they are deleted with the
	// others. A time limit ends writes to a member that never answers.
	writing, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cleanupTimeout, end) })()
	var writers sync.WaitGroup
	for _, client := range c.writers {
		writers.Go(func() {
			for put := range puts {
				start := time.Now()
				_, err := client.Do(writing, put)
				m.add(time.Since(start), err)
			}
		})
	}
	value := strings.Repeat("\x00", valueBytes)
	for n := 0; ctx.Err() == nil && next(n); n++ {
		key := fmt.Sprintf("%s%0*x", c.prefix, keyBytes, rand.Uint64())
		select {
		case puts <- clientv3.OpPut(key, value):
		case <-ctx.Done():
		}
		bar.Set("%s", progress(m.succeeded()))
	}
	close(puts)
	writers.Wait()
	bar.End()
	return m
}

// cleanupTimeout is the time limit for each step of the cleanup.
const cleanupTimeout = 30 * time.Second

// cleanUp deletes the written keys, and then compacts and defragments if the flags request it.
func (c *checker) cleanUp() error {
	client := c.writers[0]
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	deleted, err := client.Delete(ctx, c.prefix, clientv3.WithPrefix())
	if err != nil {
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: fmt.Errorf("the keys under %s could not be deleted: %w", c.prefix, err),
			Hint: "Delete them with: " + shell.ToCluster(c.from.Flags, "del", "--prefix", c.prefix)}
	}
	if rev := deleted.Header.GetRevision(); c.autoCompact {
		c.out.Printf("Compacting with revision %d\n", rev)
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		if _, err := client.Compact(ctx, rev, clientv3.WithCompactPhysical()); err != nil {
			return cmdline.WithExitCode(cmdline.ExitFailed, err)
		}
		c.out.Printf("Compacted with revision %d\n", rev)
	}
	if !c.autoDefrag {
		return nil
	}
	for _, endpoint := range client.Endpoints() {
		c.out.Printf("Defragmenting %q\n", endpoint)
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		if _, err := client.Defragment(ctx, endpoint); err != nil {
			return cmdline.WithExitCode(cmdline.ExitFailed, err)
		}
		c.out.Printf("Defragmented %q\n", endpoint)
	}
	return nil
}
