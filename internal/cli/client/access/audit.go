package access

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/throttle"
)

// auditFilter has the flags that select lines of an audit file.
type auditFilter struct {
	prefix, by, kind string
	since, until     string
	period           auditlog.Period // from since and until
}

// AuditCommand returns the command audit.
func AuditCommand(f *connect.Program) *cobra.Command {
	var o auditFilter
	var follow bool
	cmd := &cobra.Command{
		Use:   "audit [file]",
		Short: "Show who has changed what, and who was refused",
		Long: `Show the lines of an audit file: changes, logins and refusals, with time, user, address, method and keys. Without a file, the
file of a member at --endpoints is read, or of another member if that has none. This is for root only. With a file, it
and the rotated files beside it are read, and no member is asked. Members write such files with "serve --audit-log".

If lines are damaged or missing, the others are shown, and the command exits with 1. With --since or --until, files
that have no line of that period are neither read nor checked.

--kind is a method such as Put, DeleteRange or UserAdd, or "refused" for all that was refused. -w json shows the lines as they are.`,
		Example: `  audit --prefix=/registry/secrets/ --since=7d
  audit --kind=refused --follow
  audit /var/log/holdfast/audit.log --by=ops -w json`,
		Args: cmdline.Args(cobra.MaximumNArgs(1), "audit needs one file or none, and got %d arguments"),
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) (err error) {
			if err := o.parsePeriod(follow); err != nil {
				return err
			}
			show, err := auditPrinter(f, cmd)
			if err != nil {
				return err
			}
			shown, kinds := false, map[string]bool{}
			visit := func(text []byte) error {
				if !o.period.Includes(text) {
					return nil
				}
				l, err := auditlog.Parse(bytes.TrimSuffix(text, []byte("\n")))
				if err == nil {
					kinds[l.Method] = true
				}
				if err != nil || !o.matches(&l) {
					return err
				}
				shown = true
				return show(&l, text)
			}
			defer func() {
				if err == nil && !shown && !follow {
					o.printNoMatch(cmd.ErrOrStderr(), kinds)
				}
			}()
			c, err := f.Connector(cmd)
			if err != nil {
				return err
			}
			ctx, stop := c.CommandContext(cmd)
			defer stop()
			if len(args) == 1 {
				return readAuditFile(ctx, cmd, args[0], o.period, follow, visit)
			}
			err = readAuditOfCluster(ctx, c, o.period, follow, visit)
			if follow && ctx.Err() != nil {
				return nil
			}
			return err
		}),
	}
	flags := cmd.Flags()
	flags.StringVar(&o.prefix, "prefix", "", "only lines about keys with this prefix")
	flags.StringVar(&o.by, "by", "", "only what this user has done or tried")
	flags.StringVar(&o.kind, "kind", "", "only this method, or refused")
	flags.StringVar(&o.since, "since", "", "only what is newer than this `time`: 17:03, \"2026-01-31 17:00:05\", or 30m or 7d for that long ago")
	flags.StringVar(&o.until, "until", "", "only what is not newer than this `time`")
	flags.BoolVar(&follow, "follow", false, "keep printing new lines as they are written")
	cmd.AddCommand(auditVerifyCommand(f))
	return cmd
}

// parsePeriod sets o.period from --since and --until.
func (o *auditFilter) parsePeriod(follow bool) (err error) {
	now := time.Now()
	if o.since != "" {
		o.period.Since, err = cmdline.ParseTime("since", o.since, now)
	}
	if err != nil || o.until == "" {
		return err
	}
	if follow {
		return cmdline.BadArguments("--until cannot be used with --follow")
	}
	o.period.Until, err = cmdline.ParseUntil(o.until, o.period.Since, now)
	return err
}

// printNoMatch prints that no line has passed the filter, and which methods the file contains.
func (o *auditFilter) printNoMatch(w io.Writer, kinds map[string]bool) {
	text := "No line matches."
	if o.kind != "" && len(kinds) > 0 {
		where := "the file"
		if o.period != (auditlog.Period{}) {
			where = "that period"
		}
		text += " The kinds in " + where + " are " + strings.Join(slices.Sorted(maps.Keys(kinds)), ", ") + "."
	}
	fmt.Fprintln(w, text)
}

// matches reports whether a line passes --by, --kind and --prefix.
func (o *auditFilter) matches(l *auditlog.Line) bool {
	switch {
	case o.by != "" && l.User != o.by:
		return false
	case strings.EqualFold(o.kind, "refused"):
		if l.Result == "ok" {
			return false
		}
	case o.kind != "" && !strings.EqualFold(o.kind, l.Method):
		return false
	}
	return o.prefix == "" || l.MayAffect(o.prefix)
}

// auditPrinter returns a function that prints a line in the chosen format.
func auditPrinter(f *connect.Program, cmd *cobra.Command) (func(l *auditlog.Line, text []byte) error, error) {
	out := terminal.SafeStdout(cmd)
	switch f.Globals.WriteOut {
	case output.JSON:
		return func(_ *auditlog.Line, text []byte) error {
			_, err := out.Write(append(bytes.TrimSuffix(text, []byte("\n")), '\n'))
			return err
		}, nil
	case output.Simple:
		return func(l *auditlog.Line, _ []byte) error {
			_, err := fmt.Fprintln(out, shell.Text(formatAuditLine(l)))
			return err
		}, nil
	}
	return nil, output.UnsupportedFormat(f.Globals.WriteOut)
}

// formatAuditLine returns a line in the format for people.
func formatAuditLine(l *auditlog.Line) string {
	text := fmt.Sprintf("%s %s %s %s", l.Time, cmp.Or(l.User, l.Certificate, "-"), cmp.Or(l.From, l.Via), l.Method)
	for _, key := range l.Keys {
		text += " " + strconv.Quote(key)
	}
	for _, key := range l.BinaryKeys {
		text += " " + strconv.Quote(string(key))
	}
	for _, lease := range l.Leases {
		text += " lease:" + lease
	}
	if l.KeyCount > 0 {
		text += fmt.Sprintf(" and more, %d keys", l.KeyCount)
	}
	if l.Request != "" {
		text += " " + l.Request
	}
	if l.Result != "ok" {
		text += ": " + l.Result
	}
	return text
}

// readAuditFile passes each line of an audit file and its rotated files to
// visit. With follow it then polls for new lines until ctx ends.
func readAuditFile(ctx context.Context, cmd *cobra.Command, path string, period auditlog.Period, follow bool,
	visit func(text []byte) error) error {
	path, err := cmdline.NormalizePath(cmd, path)
	if err != nil {
		return err
	}
	files, err := auditlog.Files(path)
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("there is no file %s", path)
	}
	if err != nil {
		return cmdline.WithExitCode(cmdline.ExitFailed, err)
	}
	err = auditlog.Follow(path, period, func() error {
		if !follow || !throttle.Sleep(ctx, 250*time.Millisecond) {
			return io.EOF
		}
		return nil
	}, visit)
	if errors.Is(err, io.EOF) {
		return nil
	}
	return cmdline.WithExitCode(cmdline.ExitFailed, err)
}

// auditLines passes each line of a member's audit file to visit. It returns the
// stream's first response, which has no lines but the member's id and the
// hashes of audit files that the cluster stores.
func auditLines(ctx context.Context, c *connect.Connector, endpoints []string, request *holdfastpb.AuditRequest, visit func(text []byte) error) (*holdfastpb.AuditResponse, error) {
	client, err := c.Open(endpoints...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	refused := func(err error) error {
		if status.Code(err) == codes.Unimplemented {
			err = errors.New("the server has no audit: it is an etcd, an earlier Holdfast or a proxy; point --endpoints at the members, or read a file")
		} else {
			err = connect.PlainError(ctx, err)
		}
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: err, Hint: c.Hint(err, endpoints, c.Timeout)}
	}
	stream, err := holdfastpb.NewClusterClient(client.ActiveConnection()).Audit(ctx, request)
	if err != nil {
		return nil, refused(err)
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, refused(err)
	}
	for {
		next, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return first, nil
		}
		if err != nil {
			return nil, refused(err)
		}
		for text := range bytes.Lines(next.Lines) {
			if err := visit(text); err != nil {
				return nil, cmdline.WithExitCode(cmdline.ExitFailed, err)
			}
		}
	}
}
