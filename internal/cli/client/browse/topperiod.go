package browse

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/timetext"
)

// periodReport is the output of top --since. Its numbers are totals of the period, and its durations are seconds.
type periodReport struct {
	Since   time.Time      `json:"since,omitzero"` // the period that the records cover
	Until   time.Time      `json:"until,omitzero"`
	Members []memberPeriod `json:"members"`
	Clients []clientLoad   `json:"clients"`
	Slowest []slowCall     `json:"slowest,omitempty"`
	Gaps    []string       `json:"gaps,omitempty"`

	asked string // the period of the request
}

type memberPeriod struct {
	ID       string                `json:"id"`
	Name     string                `json:"name"`
	Seconds  float64               `json:"seconds"` // that its record covers
	Calls    map[string]callTotals `json:"calls"`   // by kind
	ReadP99  float64               `json:"read_p99"`
	WriteP99 float64               `json:"write_p99"`
	SyncP99  float64               `json:"sync_p99"`
	PeerP99  float64               `json:"peer_p99"`
	Memory   int64                 `json:"memory"`
	Watchers int64                 `json:"watchers"`
	Live     int64                 `json:"live_bytes"`
}

type callTotals struct {
	Calls  int64   `json:"calls"`
	Errors int64   `json:"errors"`
	P99    float32 `json:"p99"`
}

type clientLoad struct {
	Method           string  `json:"method,omitempty"`
	User             string  `json:"user,omitempty"`
	Address          string  `json:"address,omitempty"`
	SeveralUsers     bool    `json:"several_users,omitempty"`
	SeveralAddresses bool    `json:"several_addresses,omitempty"`
	Key              []byte  `json:"key,omitempty"`
	Below            bool    `json:"below,omitempty"`
	Calls            float32 `json:"calls"`
	Errors           float32 `json:"errors"`
	Bytes            float32 `json:"bytes"`
	Seconds          float32 `json:"seconds"`
	Deleted          float32 `json:"deleted"`
	AddedBytes       float32 `json:"added_bytes"`
	Watches          float32 `json:"watches"` // on average
}

// topOfPeriod runs top with --since or --until. r has the prefix and the limit.
func topOfPeriod(cmd *cobra.Command, f *connect.Program, since, until string, r *holdfastpb.LoadRequest) (err error) {
	for _, flag := range []string{"delimiter", "interval"} {
		if cmd.Flags().Changed(flag) {
			return cmdline.BadArguments("--%s cannot be combined with --since or --until", flag)
		}
	}
	if r.Since, r.Until, err = cmdline.ParsePeriod(since, until, 5*time.Minute, time.Now()); err != nil {
		return err
	}
	c, p, err := f.Connect(cmd, output.BasicFormats)
	if err != nil {
		return err
	}
	return c.WithExtension(cmd, func(ctx context.Context, client *clientv3.Client) error {
		load, err := holdfastpb.NewBrowseClient(client.ActiveConnection()).Load(ctx, r)
		if err != nil {
			return err
		}
		report := periodReportOf(load)
		report.asked = cmdline.DescribePeriod(r.Since, r.Until)
		return p.Print(output.Reply{Data: report, Simple: report.print})
	})
}

func periodReportOf(load *holdfastpb.LoadResponse) *periodReport {
	r := &periodReport{Clients: []clientLoad{}}
	if load.Until != 0 {
		r.Since, r.Until = time.UnixMilli(load.Since), time.UnixMilli(load.Until)
	}
	for _, m := range load.Members {
		p, calls := m.Total.GetPoint(), map[string]callTotals{}
		for _, c := range m.Total.GetCalls() {
			calls[c.Kind] = callTotals{c.Calls, c.Errors, c.P99}
		}
		r.Members = append(r.Members, memberPeriod{
			ID: strconv.FormatUint(m.Id, 16), Name: m.Name, Seconds: m.Total.GetSeconds(), Calls: calls,
			ReadP99: p.GetReadP99(), WriteP99: p.GetWriteP99(), SyncP99: p.GetSyncP99(), PeerP99: p.GetPeerP99(),
			Memory: p.GetMemory(), Watchers: p.GetWatchers(), Live: p.GetLive(),
		})
	}
	seconds := float32(max(r.Until.Sub(r.Since).Seconds(), 1))
	for _, c := range load.Clients {
		r.Clients = append(r.Clients, clientLoad{
			Method: c.Method, Key: c.Key, Below: c.Below,
			User: c.User, Address: c.Address, SeveralUsers: c.SeveralUsers, SeveralAddresses: c.SeveralAddresses,
			Calls: c.Calls, Errors: c.Errors, Bytes: c.Bytes, Seconds: c.Seconds,
			Deleted: c.Deleted, AddedBytes: c.AddedBytes, Watches: c.WatchSeconds / seconds,
		})
	}
	for _, call := range load.Slowest {
		r.Slowest = append(r.Slowest, slowCallOf(call))
	}
	for _, gap := range load.Gaps {
		r.Gaps = append(r.Gaps, record.DescribeGap(gap))
	}
	return r
}

func slowCallOf(c *holdfastpb.SlowCall) slowCall {
	return slowCall{time.UnixMilli(c.Time), c.Seconds, c.Member, path.Base(c.Method), c.Client, c.Request, c.User}
}

func (r *periodReport) print(p *output.Printer) {
	for _, gap := range r.Gaps {
		p.Line("%s", gap)
	}
	if r.Until.IsZero() {
		p.Line("No load is recorded in this period: %s.", r.asked)
		return
	}
	p.Line("From %s to %s (%v):", timetext.Format(r.Since), timetext.Format(r.Until),
		r.Until.Sub(r.Since).Round(time.Second))
	printColumns(p, r.memberRows())
	printColumns(p, r.clientRows(p))
	slowest := [][]string{{"TOOK", "AT", "MEMBER", "USER", "CLIENT", "SLOWEST CALLS"}}
	for _, c := range r.Slowest {
		slowest = append(slowest, []string{milliseconds(c.Seconds), timetext.Format(c.Time), c.Member, c.User, c.Client,
			c.Method + " " + c.Request})
	}
	printColumns(p, slowest)
}

func (r *periodReport) memberRows() [][]string {
	rows := [][]string{{"MEMBER", "CALLS", "ERRORS", "READ P99", "WRITE P99", "LOG SYNC", "PEERS", "MEMORY", "WATCHES",
		"LIVE DATA"}}
	for _, m := range r.Members {
		row := make([]string, len(rows[0]))
		if row[0] = m.Name; m.Seconds > 0 {
			var calls, errors int64
			for _, c := range m.Calls {
				calls, errors = calls+c.Calls, errors+c.Errors
			}
			row = []string{m.Name, fmt.Sprint(calls), fmt.Sprint(errors), milliseconds(m.ReadP99),
				milliseconds(m.WriteP99),
				milliseconds(m.SyncP99), milliseconds(m.PeerP99), shell.Size(m.Memory), fmt.Sprint(m.Watchers),
				shell.Size(m.Live)}
		}
		rows = append(rows, row)
	}
	return rows
}

func (r *periodReport) clientRows(p *output.Printer) [][]string {
	orSeveral := func(text string, several bool) string {
		if several {
			return "(several)"
		}
		return text
	}
	rows := [][]string{{"USER", "ADDRESS", "METHOD", "CALLS", "ERRORS", "TRAFFIC", "TIME", "GROWTH",
		"DELETED", "AVG WATCHES", "KEYS"}}
	for _, c := range r.Clients {
		keys := string(p.Encoded(c.Key))
		if c.Below {
			keys += "*"
		}
		rows = append(rows, []string{
			orSeveral(c.User, c.SeveralUsers), orSeveral(c.Address, c.SeveralAddresses),
			orSeveral(c.Method, c.Method == ""),
			countCell(c.Calls), countCell(c.Errors), sizeCell(c.Bytes), fmt.Sprintf("%.1f s", c.Seconds),
			sizeCell(c.AddedBytes), countCell(c.Deleted), countCell(c.Watches), keys,
		})
	}
	return rows
}

func countCell(n float32) string {
	if n <= 0.5 {
		return ""
	}
	return fmt.Sprintf("%.0f", n)
}

func sizeCell(bytes float32) string {
	switch {
	case bytes <= -1:
		return "-" + shell.Size(int64(-bytes))
	case bytes >= 1:
		return shell.Size(int64(bytes))
	}
	return ""
}

// printColumns prints an empty line and aligned rows, unless there is only the heading. An empty cell gets a dash.
func printColumns(p *output.Printer, rows [][]string) {
	if len(rows) == 1 {
		return
	}
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		for i, cell := range row {
			row[i] = cmp.Or(shell.Text(cell), "-")
		}
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	_ = w.Flush() // it writes to memory
	p.Line("")
	for line := range strings.Lines(text.String()) {
		p.Line("%s", strings.TrimRight(line, " \n"))
	}
}
