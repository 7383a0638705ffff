package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/migrate/failback"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/tlsconf"
)

// failbackOptions has the flags of "follow return", the failback: it replays this cluster's changes at an etcd, and
// then moves the writes there. It undoes a cut-over, in which this cluster took over from an etcd that it had followed.
type failbackOptions struct {
	to []string
	otherLogin
	hold  time.Duration
	ready bool
}

func returnCommand(f *connect.Program) *cobra.Command {
	var o failbackOptions
	cmd := &cobra.Command{
		Use:   "return --to=<endpoints>",
		Short: "Fail back to an etcd, which accepts writes from then on",
		Long: `Replay all changes of this cluster on an etcd, with the same revisions and leases, and then stop the writes here and accept them there.
Members that were started with --follow=<URLs of that etcd> pass requests on, so clients need not notice.

The etcd must hold an earlier state of this cluster: it is the one from which "follow cutover" took over, or it was restored from a
snapshot of this cluster. Nothing is changed there before all keys were compared. From then on the etcd accepts no other client:
authentication is enabled there, if need be with the user root and the password "` + failback.LockPassword + `".

If the writes would have to wait longer than --max-hold, this cluster keeps accepting them, and the etcd stays as it is. You can stop the
command at any moment and run it again to resume. Do not leave it stopped for longer than the shortest lease TTL.

The etcd can only get changes that this cluster has not compacted. --keep-ready replays them as they happen. It can be started before
the cut-over, and waits for that. If this cluster is lost, "follow reopen" opens the etcd.`,
		Example: `  follow return --to=https://10.0.0.1:2379 --to-cacert=ca.pem --to-password-file=root.txt
  follow return --to=10.0.0.1:2379 --keep-ready`,
	}
	flags := cmd.Flags()
	o.addTargetFlags(flags)
	cmdline.DurationVar(flags, &o.hold, "max-hold", time.Second,
		"longest time for which neither cluster accepts writes")
	flags.BoolVar(&o.ready, "keep-ready", false, "replay all changes until Ctrl-C, and keep accepting writes here; waits for the cut-over")
	cmd.Args = cmdline.Args(cobra.NoArgs, "follow return takes no arguments; specify the etcd with --to")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case len(o.to) == 0:
			return cmdline.BadArguments("follow return needs --to, the etcd")
		case o.hold <= 0 || o.hold > time.Minute:
			return cmdline.BadArguments("--max-hold must be above 0 and at most a minute")
		}
		here, err := f.Connector(cmd)
		if err != nil {
			return err
		}
		progress := terminal.NewProgress(cmd.ErrOrStderr())
		defer progress.End()
		options, err := o.targetOptions(cmd, here, progress)
		if err != nil {
			return err
		}
		client, err := here.Open(here.Spec.Endpoints...)
		if err != nil {
			return err
		}
		defer client.Close()
		ctx, stop := here.CommandContext(cmd)
		defer stop()
		options.Cluster, options.MaxHold, options.KeepReady = client, o.hold, o.ready
		result, err := failback.Run(ctx, options)
		progress.End()
		if _, silent := errors.AsType[*failback.ClusterError](err); silent {
			return &cmdline.Error{Code: cmdline.ExitFailed, Err: err, Hint: "Check that a member with a leader serves clients at " + strings.Join(here.Spec.Endpoints, ", ") + ", and that the user may log in."}
		}
		if err != nil {
			return cmdline.WithExitCode(cmdline.ExitFailed, err)
		}
		if o.ready && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			options.Warn("Warning: --command-timeout has ended this command. Without that flag, it runs until Ctrl-C.")
		}
		if f.Globals.WriteOut == "json" {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(result)
		}
		printFailbackResult(cmd.OutOrStdout(), o.ready, &result)
		return nil
	})
	return cmd
}

// addTargetFlags adds the flags that say where the etcd is and how to log in there.
func (o *failbackOptions) addTargetFlags(flags *pflag.FlagSet) {
	flags.StringSliceVar(&o.to, "to", nil, "members of the etcd, as `host:port` or URL, separated by commas")
	o.register(flags, "to", "the etcd", "the user root at the etcd")
}

// targetOptions returns the options of a failback that say how to connect and
// log in to the etcd at --to, and where progress and warnings go. here is the
// connector of this cluster, whose time limits also apply to the etcd.
func (o *failbackOptions) targetOptions(cmd *cobra.Command, here *connect.Connector, progress *terminal.Progress) (failback.Options, error) {
	credentials, err := o.auth(cmd)
	if err != nil {
		return failback.Options{}, err
	}
	there := here.OtherCluster(o.to,
		&clientv3.SecureConfig{Cert: o.cert, Key: o.key, Cacert: o.cacert, InsecureTransport: true})
	if there.Log != nil {
		there.Log = &connect.LastError{}
	}
	config, err := tlsconf.NewClientConfig(&there.Spec, nil)
	if err != nil {
		return failback.Options{}, cmdline.WithExitCode(cmdline.ExitBadArguments, err)
	}
	stderr := progress.Writer(cmd.ErrOrStderr())
	options := failback.Options{Progress: progress.Set, CertificateUser: source.CertificateUser(config.TLS),
		Warn: func(format string, args ...any) {
			fmt.Fprintf(stderr, "%s\n", shell.Text(fmt.Sprintf(format, args...)))
		},
		Open: func(user, password string) (*clientv3.Client, error) {
			login := *there
			if user != "" {
				login.Spec.Auth = &clientv3.AuthConfig{Username: user, Password: password}
			}
			c, err := login.Open(o.to...)
			if f, ok := errors.AsType[*cmdline.Error](err); ok {
				err = f.Err
			}
			if errors.Is(err, context.DeadlineExceeded) && there.Log != nil && there.Log.Text() != "" {
				err = errors.New(there.Log.Text()) // the library only logs why
			}
			return c, err
		},
		Diagnose: func(ctx context.Context) error { return o.diagnose(ctx, there) }}
	if progress.Screen == nil {
		options.Progress = progressLines(options.Warn)
	}
	if a := here.Spec.Auth; a != nil && a.Username == "root" {
		options.ClusterPassword = a.Password
	}
	if credentials != nil {
		options.User, options.Password = credentials.Username, credentials.Password
	}
	return options, nil
}

// progressInterval is how often the progress of one step is written if there is no terminal.
const progressInterval = 10 * time.Second

// progressLines returns a function that reports progress as lines, for output that is not a terminal. Each
// format string counts as one step. Its first text is written at once, and later ones at most every
// progressInterval and only if they have changed.
func progressLines(write func(format string, args ...any)) func(format string, args ...any) {
	written := map[string]time.Time{} // by format
	var last string
	return func(format string, args ...any) {
		if time.Since(written[format]) < progressInterval {
			return
		}
		if text := fmt.Sprintf(format, args...); text != last {
			written[format], last = time.Now(), text
			write("%s", text)
		}
	}
}

// diagnose returns why the connection settings cannot work with any member of
// the etcd, or nil if a retry may help. In the advice, the client's flags are
// replaced by their --to forms.
func (o *failbackOptions) diagnose(ctx context.Context, there *connect.Connector) error {
	found, lasting := there.Diagnose(ctx, o.to, there.Timeout)
	if !lasting {
		return nil
	}
	// The first two pairs keep the server's flags from matching --cert and --key.
	advice := strings.NewReplacer("--cert-file", "--cert-file", "--key-file", "--key-file",
		"--cacert", "--to-cacert", "--cert", "--to-cert", "--key", "--to-key", "--endpoints", "--to").Replace(found.Advice)
	if found.ID == "certificate-untrusted" && o.cacert != "" {
		advice = o.cacert + " does not contain that CA."
	}
	return fmt.Errorf("%s. %s", strings.TrimSuffix(found.Sentence, "."), advice)
}

// printFailbackResult prints which cluster accepts writes after "follow
// return", which moves them back to an etcd. ready is --keep-ready, which only
// replays changes there.
func printFailbackResult(w io.Writer, ready bool, r *failback.Result) {
	switch {
	case r.Before: // an earlier run has finished the failback
		fmt.Fprintf(w, "The etcd accepts writes already. This cluster was at revision %d.\n", r.Revision)
		return
	case r.StoodBy:
		fmt.Fprintln(w, "Another \"follow return\" works on the etcd.")
		return
	case ready && r.Revision == 0:
		fmt.Fprintln(w, "This cluster has not taken over yet. Nothing was changed at the etcd.")
		return
	case ready:
		fmt.Fprintf(w, "The etcd is at revision %d, and accepts no client. Its leases expire unless this command runs again in time.\n", r.Revision)
		return
	case r.Held > 0:
		fmt.Fprintf(w, "The etcd accepts writes. The last revision of this cluster is %d. Nobody accepted writes for %v.\n", r.Revision, r.Held.Round(time.Millisecond/10))
	default:
		fmt.Fprintf(w, "The etcd accepts writes. The last revision of this cluster is %d.\n", r.Revision)
	}
	if r.Fronts { // the members forward requests to the etcd
		fmt.Fprintln(w, "This cluster follows it, and passes requests on.")
	} else {
		fmt.Fprintln(w, "This cluster refuses writes, because its members were started without --follow. It also refuses watches and linearizable reads: point clients at the etcd.")
	}
}
