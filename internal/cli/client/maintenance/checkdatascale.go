package maintenance

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/tlsconf"
)

// ScaleLoads are the values of --load of check datascale.
var ScaleLoads = map[string]CheckLoad{
	"s":  {Keys: 10_000, Clients: 50},
	"m":  {Keys: 100_000, Clients: 200},
	"l":  {Keys: 1_000_000, Clients: 500},
	"xl": {Keys: 3_000_000, Clients: 1000},
}

const scaleKeyBytes, scaleValueBytes = 512, 512

func checkDatascaleCommand(f *connect.Program) *cobra.Command {
	return withCheck(f, &cobra.Command{
		Use:   "datascale",
		Short: "Write many keys and report how much memory they take in the first endpoint",
		Long: `Write many keys of 1 KiB and report how much memory they take in the first endpoint: small 10,000 by 50 clients, medium
100,000 by 200, large 1,000,000 by 500, xLarge 3,000,000 by 1000. What was written is deleted at the end, and after Ctrl-C.`,
	}, "/etcdctl-check-datascale/", ScaleLoads, (*checker).datascale)
}

// datascale writes the keys of the load, deletes them, and prints by how much they made the first endpoint's memory grow.
func (c *checker) datascale(ctx context.Context) error {
	if err := c.checkPrefixEmpty(ctx, ""); err != nil {
		return err
	}
	before, err := residentMemory(ctx, c.from)
	if err != nil {
		return memoryFailed(c.out, err, "before")
	}
	c.out.Printf("Start data scale check for work load [%v key-value pairs, %v bytes per key-value, %v concurrent clients].\n",
		c.Keys, scaleKeyBytes+scaleValueBytes, c.Clients)
	m := c.write(ctx, scaleKeyBytes, scaleValueBytes, func(n int) bool { return n < c.Keys }, func(done int) string {
		return fmt.Sprintf("%d of %d keys", done, c.Keys)
	})
	after, err := residentMemory(context.WithoutCancel(ctx), c.from)
	if err := errors.Join(err, c.cleanUp()); err != nil {
		if _, ok := errors.AsType[*cmdline.Error](err); ok {
			return err
		}
		return memoryFailed(c.out, err, "after")
	}
	if ctx.Err() != nil {
		return cmdline.WithExitCode(cmdline.ExitInterrupted, errors.New("stopped before all keys were written; what was written is deleted"))
	}
	if m.printFailures(c.out) {
		return cmdline.Exit(cmdline.ExitFailed, errors.New("the check failed"))
	}
	c.out.Printf("PASS: Approximate system memory used : %v MB.\n", strconv.FormatFloat((after-before)/(1<<20), 'f', 2, 64))
	return c.out.Err
}

func memoryFailed(s *terminal.Writer, err error, when string) error {
	s.Printf("fetch error: %v\nFAIL: Could not read %s %s the put operations.\n", err, memoryMetric, when)
	return cmdline.Exit(cmdline.ExitFailed, err)
}

// memoryMetric is the metric for the memory of a server's process, in bytes.
const memoryMetric = "process_resident_memory_bytes"

// residentMemory returns the memory of the first endpoint's process.
func residentMemory(ctx context.Context, c *connect.Connector) (float64, error) {
	endpoint := c.Spec.Endpoints[0]
	if !strings.HasPrefix(endpoint, "http://") && !strings.HasPrefix(endpoint, "https://") {
		endpoint = "http://" + endpoint
	}
	config, err := tlsconf.NewClientConfig(&c.Spec, nil)
	if err != nil {
		return 0, err
	}
	transport := &http.Transport{TLSClientConfig: config.TLS}
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, max(c.Timeout, time.Second))
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return 0, err
	}
	defer func() { _ = response.Body.Close() }()
	lines := bufio.NewScanner(io.LimitReader(response.Body, 64<<20))
	for lines.Scan() {
		if value, ok := strings.CutPrefix(lines.Text(), memoryMetric+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	if err := lines.Err(); err != nil {
		return 0, err
	}
	return 0, fmt.Errorf("could not find: %v", memoryMetric)
}
