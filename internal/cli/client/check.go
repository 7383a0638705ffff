package client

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

	"holdfast/internal/lib/shell"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// checkFlags has the flags of "check perf" and "check datascale", which write test keys under prefix and delete them.
type checkFlags struct {
	load, prefix            string
	autoCompact, autoDefrag bool
}

func (f *program) checkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check <subcommand>",
		Short: "Test the cluster's performance and memory use: perf, datascale",
	}
	cmd.AddCommand(f.checkPerfCommand(), f.checkDatascaleCommand())
	return cmd
}

func (c *checkFlags) register(cmd *cobra.Command, prefix string) {
	flags := cmd.Flags()
	flags.StringVar(&c.load, "load", "s", "how much to write: s(mall), m(edium), l(arge) or xl(arge)")
	flags.StringVar(&c.prefix, "prefix", prefix, "prefix of the test keys; all keys with this prefix are deleted at the end")
	flags.BoolVar(&c.autoCompact, "auto-compact", false, "compact the history at the end")
	flags.BoolVar(&c.autoDefrag, "auto-defrag", false, "defragment the members at the end")
	completeWith(cmd, "load", "small", "medium", "large", "xLarge")
}

// loadOf returns the load that --load names, in its long or short form.
func loadOf[L any](loads map[string]L, name string) (L, error) {
	short := map[string]string{"small": "s", "medium": "m", "large": "l", "xLarge": "xl"}[name]
	l, ok := loads[cmp.Or(short, name)]
	if !ok {
		return l, withExitCode(exitBadFeature, fmt.Errorf("unknown load option %v", name))
	}
	return l, nil
}

// openMany returns n clients, each with its own connection.
func (c *connector) openMany(n int) (clients []*clientv3.Client, closeAll func(), err error) {
	closeAll = func() {
		for _, client := range clients {
			_ = client.Close()
		}
	}
	for range n {
		client, err := c.open(c.spec.Endpoints...)
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		clients = append(clients, client)
	}
	return clients, closeAll, nil
}

// checkPrefixEmpty fails if keys have the prefix, because the check would delete them. diagnoses is set only in the
// program holdfast. Otherwise the message is etcdctl's, with quote around the command.
func (c *checkFlags) checkPrefixEmpty(ctx context.Context, from *connector, client *clientv3.Client, quote string) error {
	resp, err := client.Get(ctx, c.prefix, clientv3.WithPrefix(), clientv3.WithLimit(1))
	if err != nil {
		return withExitCode(exitFailed, err)
	}
	if len(resp.Kvs) > 0 && from.diagnoses {
		return withExitCode(exitBadInput, fmt.Errorf("prefix %q has keys, which would be deleted at the end: choose another with --prefix, or delete them first: %s",
			c.prefix, shell.ToCluster(from.flags, "del", "--prefix", c.prefix)))
	}
	if len(resp.Kvs) > 0 {
		return withExitCode(exitBadInput, fmt.Errorf("prefix %q has keys. Delete with %setcdctl del --prefix %s%s first", c.prefix, quote, c.prefix, quote))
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
		if m.failures == nil {
			m.failures = map[string]int{}
		}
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
func (m *latencies) printFailures(s *errWriter) bool {
	if len(m.failures) == 0 {
		return false
	}
	s.printf("FAIL: too many errors\n")
	for _, text := range slices.Sorted(maps.Keys(m.failures)) {
		s.printf("FAIL: ERROR(%v) -> %d\n", text, m.failures[text])
	}
	return true
}

// startWriters makes each client write the operations from puts, one after the other, until puts is
// closed or ctx ends. wait returns when all have finished.
func startWriters(ctx context.Context, clients []*clientv3.Client, puts <-chan clientv3.Op, m *latencies) (wait func()) {
	var group sync.WaitGroup
	for _, client := range clients {
		group.Go(func() {
			for put := range puts {
				start := time.Now()
				_, err := client.Do(ctx, put)
				m.add(time.Since(start), err)
			}
		})
	}
	return group.Wait
}

// write puts values under random keys with all clients concurrently, until next returns false or ctx ends. next is
// called before each write with its number, and may wait. progress returns the text for the progress display.
func (c *checkFlags) write(ctx context.Context, out io.Writer, clients []*clientv3.Client, keyBytes, valueBytes int, next func(n int) bool, progress func(done int) string) *latencies {
	m := &latencies{}
	bar := NewProgress(out)
	puts := make(chan clientv3.Op, len(clients))
	// After ctx has ended, current writes may still complete, so that they are deleted with the
	// others. A time limit ends writes to a member that never answers.
	writing, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cleanupTimeout, end) })()
	wait := startWriters(writing, clients, puts, m)
	value := zeroValue(valueBytes)
	for n := 0; ctx.Err() == nil && next(n); n++ {
		select {
		case puts <- clientv3.OpPut(randomKey(c.prefix, keyBytes), value):
		case <-ctx.Done():
		}
		bar.Set("%s", progress(m.succeeded()))
	}
	close(puts)
	wait()
	bar.End()
	return m
}

// randomKey returns prefix and a random hexadecimal number, padded to size digits.
func randomKey(prefix string, size int) string {
	return fmt.Sprintf("%s%0*x", prefix, size, rand.Uint64())
}

// cleanupTimeout is the time limit for each step of the cleanup.
const cleanupTimeout = 30 * time.Second

// cleanUp deletes the written keys, and then compacts and defragments if the flags request it.
func (c *checkFlags) cleanUp(from *connector, client *clientv3.Client, out io.Writer) error {
	step := func(do func(ctx context.Context) error) error {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		return do(ctx)
	}
	var rev int64
	err := step(func(ctx context.Context) error {
		resp, err := client.Delete(ctx, c.prefix, clientv3.WithPrefix())
		if err == nil {
			rev = resp.Header.GetRevision()
		}
		return err
	})
	if err != nil {
		return &exitError{code: exitFailed, err: fmt.Errorf("the keys under %s could not be deleted: %w", c.prefix, err),
			hint: "Delete them with: " + shell.ToCluster(from.flags, "del", "--prefix", c.prefix)}
	}
	if c.autoCompact {
		fmt.Fprintf(out, "Compacting with revision %d\n", rev)
		err := step(func(ctx context.Context) error {
			_, err := client.Compact(ctx, rev, clientv3.WithCompactPhysical())
			return err
		})
		if err != nil {
			return withExitCode(exitFailed, err)
		}
		fmt.Fprintf(out, "Compacted with revision %d\n", rev)
	}
	if !c.autoDefrag {
		return nil
	}
	for _, endpoint := range client.Endpoints() {
		fmt.Fprintf(out, "Defragmenting %q\n", endpoint)
		err := step(func(ctx context.Context) error {
			_, err := client.Defragment(ctx, endpoint)
			return err
		})
		if err != nil {
			return withExitCode(exitFailed, err)
		}
		fmt.Fprintf(out, "Defragmented %q\n", endpoint)
	}
	return nil
}

func zeroValue(size int) string { return strings.Repeat("\x00", size) }
