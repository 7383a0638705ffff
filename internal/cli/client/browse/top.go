package browse

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/olekukonko/tablewriter/pkg/twwidth"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/timetext"
)

// topReport is the output of top: the most written and read keys, the slowest calls, and the load of each member.
type topReport struct {
	Written []busyKey    `json:"written"`
	Read    []busyKey    `json:"read"`
	Slowest []slowCall   `json:"slowest,omitempty"`
	Members []memberLoad `json:"members"`

	written, read time.Duration // the periods over which the rates are averaged
}

// memberLoad is what a member did in its last seconds. Numbers are rates a second, and durations are seconds.
type memberLoad struct {
	ID       string  `json:"id"`
	Name     string  `json:"name"`
	Silent   string  `json:"silent,omitempty"` // why its reads and calls are missing
	Reads    float64 `json:"reads"`
	ReadP99  float64 `json:"read_p99"`
	Writes   float64 `json:"writes"`
	WriteP99 float64 `json:"write_p99"`
	SyncP99  float64 `json:"sync_p99"` // of the log
	Memory   int64   `json:"memory"`   // in bytes
	Watchers int64   `json:"watchers"`
}

type busyKey struct {
	Key   []byte  `json:"key"`
	Below bool    `json:"below,omitempty"`
	Rate  float64 `json:"rate"`
}

type slowCall struct {
	Time    time.Time `json:"time"`
	Seconds float64   `json:"seconds"`
	Member  string    `json:"member,omitempty"`
	Method  string    `json:"method"`
	Client  string    `json:"client,omitempty"`
	Request string    `json:"request,omitempty"`
	User    string    `json:"user,omitempty"`
}

// TopCommand returns the command top.
func TopCommand(f *connect.Program) *cobra.Command {
	var delimiter, since, until string
	var limit int64
	var interval time.Duration
	cmd := &cobra.Command{
		Use:   "top [prefix]",
		Short: "Show the most written and most read prefixes, and the slowest calls",
		Long: `Show the prefixes and keys that were written and read most in the last five minutes, and the slowest calls, which only the role root may
see. A prefix is left out if a longer one, or a key, has 90% of its rate. The first lines are what each member did in its last
seconds. If a member did not answer, its reads and calls are missing.

At a terminal the screen is refreshed until you press Ctrl-C or, on Linux, q. Otherwise it is printed once.

With --since or --until, it shows who caused the load in that period, from the records of all members: users,
addresses and prefixes with their calls, traffic, growth, deletions and watches. Only the role root sees users and
addresses. The period is widened to whole minutes, or within the last hour to steps of 10 seconds.`,
		Example: `  top
  top /registry/ --interval=10s
  top --since=03:00 --until=03:10
  top -w json --text`,
	}
	flags := cmd.Flags()
	flags.StringVar(&delimiter, "delimiter", "/", "the delimiter that ends a prefix")
	flags.Int64Var(&limit, "limit", 10, "how many entries each list has at most, up to 1000; at a terminal, as many of them as fit")
	cmdline.DurationVar(flags, &interval, "interval", 2*time.Second, "how often the screen is refreshed")
	flags.StringVar(&since, "since", "", "show the period that begins at this `time`, or this long ago")
	flags.StringVar(&until, "until", "",
		"show the period that ends at this `time`, or this long ago; by default it has 5m")
	cmd.Args = cmdline.Args(cobra.MaximumNArgs(1), "top needs one prefix or none, and got %d arguments")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case limit < 1 || limit > 1000:
			return cmdline.BadArguments("--limit must be from 1 to 1000")
		case interval < 100*time.Millisecond:
			return cmdline.BadArguments("--interval must be 100ms or more")
		case since != "" || until != "":
			return topOfPeriod(cmd, f, since, until,
				&holdfastpb.LoadRequest{Prefix: []byte(cmp.Or(args...)), Limit: limit})
		}
		r := &holdfastpb.BusiestRequest{Delimiter: []byte(delimiter), Limit: limit}
		r.Prefix = []byte(cmp.Or(args...))
		return f.Browse(cmd, func(ctx context.Context, client holdfastpb.BrowseClient, p *output.Printer) error {
			if !p.Terminal() || os.Getenv("TERM") == "dumb" || p.Format == output.JSON {
				b, err := fetchTopReport(ctx, client, r)
				if err != nil {
					return err
				}
				return p.Print(output.Reply{Data: b, Simple: b.print})
			}
			out := cmd.OutOrStdout()
			ctx, quit := context.WithCancel(ctx)
			defer quit()
			if keyboard, ok := cmd.InOrStdin().(*os.File); ok {
				defer terminal.OnKey(keyboard, 'q', quit)()
			}
			for first := true; ; first = false {
				b, err := fetchTopReport(ctx, client, r)
				if errors.Is(ctx.Err(), context.Canceled) || ctx.Err() != nil && !first {
					return nil
				}
				if err != nil {
					return err
				}
				if err := redraw(out, terminal.ScreenOf(cmd, out), b, first); err != nil {
					return err
				}
				if !throttle.Sleep(ctx, interval) {
					return nil
				}
			}
		})
	})
	return cmd
}

// fetchTopReport asks the cluster for its busiest keys, its slowest calls and
// the load of each member.
func fetchTopReport(ctx context.Context, client holdfastpb.BrowseClient, r *holdfastpb.BusiestRequest) (topReport, error) {
	var connection peer.Peer
	busiest, err := client.Busiest(ctx, r, grpc.Peer(&connection))
	if err != nil {
		return topReport{}, err
	}
	seconds := func(n float64) time.Duration { return time.Duration(math.Round(n)) * time.Second }
	b := topReport{Written: busyKeys(busiest.Written), Read: busyKeys(busiest.Read), Members: []memberLoad{},
		written: seconds(busiest.WrittenSeconds), read: seconds(busiest.ReadSeconds)}
	for _, call := range busiest.Slowest {
		if call.Client == fmt.Sprint(connection.LocalAddr) { // this command's own log-in
			continue
		}
		b.Slowest = append(b.Slowest, slowCallOf(call))
	}
	for _, m := range busiest.Members {
		p := m.GetNow()
		b.Members = append(b.Members, memberLoad{
			ID: strconv.FormatUint(m.Id, 16), Name: m.Name, Silent: m.Silent, Reads: p.GetRanges(), ReadP99: p.GetReadP99(),
			Writes: p.GetPuts() + p.GetDeletes() + p.GetTxns(), WriteP99: p.GetWriteP99(), SyncP99: p.GetSyncP99(), Memory: p.GetMemory(), Watchers: p.GetWatchers()})
	}
	return b, nil
}

func busyKeys(list []*holdfastpb.Busy) []busyKey {
	keys := make([]busyKey, len(list))
	for i, b := range list {
		keys[i] = busyKey{b.Name, b.Below, b.Rate}
	}
	return keys
}

// lines returns the report as text, with at most maxEntries entries in each
// list.
func (b *topReport) lines(maxEntries int, formatKey func([]byte) string) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if len(b.Members) > 0 {
		add("%10s %11s %10s %11s %11s %10s %9s  %s", "READS/S", "P99", "WRITES/S", "P99", "LOG SYNC", "MEMORY", "WATCHERS", "MEMBER")
		for _, m := range b.Members {
			name := cmp.Or(m.Name, m.ID)
			if m.Silent != "" {
				add("%10s  %s did not answer: %s", "-", name, m.Silent)
				continue
			}
			add("%10.1f %11s %10.1f %11s %11s %10s %9d  %s", m.Reads, milliseconds(m.ReadP99), m.Writes, milliseconds(m.WriteP99), milliseconds(m.SyncP99),
				shell.Size(m.Memory), m.Watchers, name)
		}
		add("")
	}
	for _, list := range []struct {
		title string
		over  time.Duration
		keys  []busyKey
	}{{"written", b.written, b.Written}, {"read", b.read, b.Read}} {
		add("%10s  %s", "PER SECOND", strings.ToUpper("most "+list.title)+" IN "+strings.ToUpper(list.over.String()))
		if len(list.keys) == 0 {
			add("%10s  none", "-")
		}
		for _, k := range list.keys[:min(len(list.keys), maxEntries)] {
			name := cmp.Or(formatKey(k.Key), "(all keys)")
			add("%10.2f  %s", k.Rate, name)
		}
		add("")
	}
	if len(b.Slowest) > 0 {
		add("%10s  %s", "TOOK", "SLOWEST CALLS")
	}
	for _, c := range b.Slowest[:min(len(b.Slowest), maxEntries)] {
		request := c.Request
		if twwidth.Width(request) > maxRequestColumns {
			request = twwidth.Truncate(request, maxRequestColumns) + "..."
		}
		if c.User != "" {
			request = strings.TrimSpace(request + " user:" + strconv.Quote(c.User))
		}
		add("%10s  %s %s %s %s %s", milliseconds(c.Seconds), timetext.Local(c.Time).Format("15:04:05Z07:00"), c.Member, c.Client, c.Method, request)
	}
	return lines
}

// maxRequestColumns is how many columns of the request of a slow call are shown. JSON has the whole text.
const maxRequestColumns = 100

func milliseconds(seconds float64) string { return fmt.Sprintf("%.1f ms", seconds*1000) }

// redraw overwrites the previous report with as much of b as fits the terminal. With first it clears the screen before.
func redraw(out io.Writer, s terminal.Screen, b topReport, first bool) error {
	rows := cmp.Or(s.Height, 24)
	// The three lists share the rows that headings and members leave.
	lines := b.lines(max((rows-9-len(b.Members))/3, 1), func(key []byte) string { return string(key) })
	var picture bytes.Buffer
	if first {
		picture.WriteString("\x1b[2J") // clear the screen
	}
	picture.WriteString("\x1b[H") // cursor to the top left
	for _, line := range lines[:min(len(lines), rows-1)] {
		line = s.Text(line)
		if s.Width > 0 {
			line = twwidth.Truncate(line, s.Width-1)
		}
		picture.WriteString(line + "\x1b[K\n") // erase the rest of the line
	}
	picture.WriteString("\x1b[J") // erase the rest of the screen
	_, err := io.Copy(out, &picture)
	return err
}

func (b *topReport) print(p *output.Printer) {
	for _, line := range b.lines(maxLines, func(key []byte) string { return string(p.Encoded(key)) }) {
		p.Line("%s", line)
	}
}

// maxLines is the largest value of --limit.
const maxLines = 1000
