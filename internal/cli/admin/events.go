package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/storage/datadir"
)

// eventsOptions are the flags of the command events.
type eventsOptions struct {
	since, until      string
	follow, incidents bool
	limit             int64
	dirs              []string
	keys              crypt.Flags
}

// eventsCommand returns the command "events".
func eventsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "events",
		Short: "Show what has happened in the cluster: crashes, elections, alarms and unusual load",
		Long: `Show what has happened in the cluster, merged from the records of all members. It needs the role root.
Members that could not be asked are named on the standard error. "top --since" shows the clients of a period.

With --data-dir it reads the files of members instead, whether they run or not. With -w json, each line is an object.`,
		Example: `  holdfast events
  holdfast events --since=02:00 --until=04:00
  holdfast events --since=7d --incidents
  holdfast events --data-dir=/var/lib/holdfast`,
	}
	f := connect.NewProgram(c)
	var o eventsOptions
	flags := c.Flags()
	flags.StringVar(&o.since, "since", "",
		"begin at this `time`, or this long ago; by default 24 hours before the end, "+
			"or with --data-dir at the oldest event")
	flags.StringVar(&o.until, "until", "", "end at this `time`, or this long ago")
	flags.BoolVarP(&o.follow, "follow", "f", false, "go on to show new events")
	flags.BoolVar(&o.incidents, "incidents", false, "show only what went wrong")
	flags.Int64Var(&o.limit, "limit", record.DefaultEvents, "show the newest so many events, up to 10000")
	flags.StringArrayVar(&o.dirs, "data-dir", nil, "read this data `directory` instead of a cluster; may be repeated")
	_ = c.MarkFlagDirname("data-dir")
	o.keys.AddTo(flags)
	c.Args = cmdline.Args(cobra.NoArgs, "events takes no arguments: use --endpoints or --data-dir")
	c.RunE = cmdline.Action(func(cmd *cobra.Command, _ []string) error { return o.run(cmd, f) })
	return c
}

// request checks the flags, and returns what they ask for.
func (o *eventsOptions) request() (*holdfastpb.EventsRequest, error) {
	switch {
	case o.follow && o.until != "":
		return nil, cmdline.BadArguments("--follow and --until cannot be combined")
	case o.limit < 1 || o.limit > record.MaxEvents:
		return nil, cmdline.BadArguments("--limit must be from 1 to %d", record.MaxEvents)
	}
	since, until, err := cmdline.ParsePeriod(o.since, o.until, 24*time.Hour, time.Now())
	if o.since == "" && len(o.dirs) > 0 {
		since = 0 // the member may have stopped long ago
	}
	return &holdfastpb.EventsRequest{Since: since, Until: until, Limit: o.limit, Incidents: o.incidents}, err
}

func (o *eventsOptions) run(cmd *cobra.Command, f *connect.Program) error {
	q, err := o.request()
	if err != nil {
		return err
	}
	if len(o.dirs) > 0 && connect.HasEndpoints(cmd) {
		return cmdline.BadArguments("--data-dir and --endpoints cannot be combined")
	}
	var to *connect.Connector
	if len(o.dirs) == 0 {
		if to, err = f.Connector(cmd); err != nil {
			return err
		}
	}
	form := f.Globals.WriteOut
	if form != "simple" && form != "json" {
		return cmdline.BadArguments("--write-out is %q, but events supports simple and json", form)
	}
	printer := &EventPrinter{Command: cmd, JSON: form == "json", Dates: true}
	if to != nil {
		err := to.WithExtension(cmd, func(ctx context.Context, client *clientv3.Client) error {
			return o.show(ctx, clusterEvents(client, to), q, printer)
		})
		if failure, ok := errors.AsType[*cmdline.Error](err); ok && failure.Code == cmdline.ExitNoConnection {
			failure.Hint = strings.TrimSpace(failure.Hint +
				"\nOn a member's machine, \"holdfast events --data-dir=DIR\" needs neither a login nor a quorum.")
		}
		return err
	}
	for i, dir := range o.dirs {
		if o.dirs[i], err = cmdline.NormalizePath(cmd, dir); err != nil {
			return err
		}
	}
	ring, err := o.keys.Open()
	if err != nil {
		return err
	}
	defer ring.Close()
	source, err := DirectoryEvents(o.dirs, ring)
	if err != nil {
		return err
	}
	ctx, stop := cmdline.UntilSignal(cmd.Context())
	defer stop()
	return o.show(ctx, source, q, printer)
}

func (o *eventsOptions) show(ctx context.Context, source record.Source, q *holdfastpb.EventsRequest,
	printer *EventPrinter) error {
	if o.follow {
		err := source.Follow(ctx, q, printer.Print)
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil // Ctrl-C
		}
		return err
	}
	q.WithoutMerged = !printer.JSON // the limit counts what is printed
	story, err := source(ctx, q)
	if err != nil {
		return err
	}
	if len(story.Events) == 0 && !printer.JSON {
		what := "events"
		if q.Incidents {
			what = "incidents"
		}
		stderr := printer.Command.ErrOrStderr()
		fmt.Fprintf(stderr, "No %s are recorded in this period: %s. --since goes further back.\n",
			what, cmdline.DescribePeriod(q.Since, q.Until))
	}
	return printer.Print(story)
}

// clusterEvents returns the source that asks a cluster. After its first answer, an outage of the endpoints is a gap and
// no error, because that is when --follow is needed.
func clusterEvents(client *clientv3.Client, to *connect.Connector) record.Source {
	browse, answered := holdfastpb.NewBrowseClient(client.ActiveConnection()), false
	return func(ctx context.Context, q *holdfastpb.EventsRequest) (*holdfastpb.EventsResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, to.Timeout)
		defer cancel()
		story, err := browse.Events(ctx, q, grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(64<<20))
		outage := status.Code(err) == codes.Unavailable || errors.Is(ctx.Err(), context.DeadlineExceeded)
		if err != nil && answered && outage {
			gap := &holdfastpb.RecordGap{Member: "The cluster", Reason: "no endpoint answers; trying again",
				Silent: true}
			return &holdfastpb.EventsResponse{Gaps: []*holdfastpb.RecordGap{gap}}, nil
		}
		answered = true
		return story, err
	}
}

// DirectoryEvents returns the source that reads data directories. ring has their master keys, and may be nil.
func DirectoryEvents(dirs []string, ring *crypt.Keyring) (record.Source, error) {
	var records []*record.Record
	for _, dir := range dirs {
		fs, path, err := datadir.FindRecord(vfs.Default, dir, ring)
		if err != nil {
			return nil, err
		}
		records = append(records, record.Open(dir, fs, path))
	}
	return record.Directories(records), nil
}
