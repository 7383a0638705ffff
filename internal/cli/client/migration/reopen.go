package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/feature/migrate/failback"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/parallel"
)

func reopenCommand(f *connect.Program) *cobra.Command {
	var o failbackOptions
	var force bool
	cmd := &cobra.Command{
		Use:   "reopen --force --to=<endpoints>",
		Short: "Open an etcd to its clients again, after this cluster is lost",
		Long: `Open the etcd that "follow cutover" or "follow return --keep-ready" has closed, without this cluster. Its users get their roles
back, and it accepts writes. Changes that it has not got are lost. Without --force, the command only says which revision the etcd has.

It is refused while a member of this cluster answers, at --endpoints or at the addresses that "follow return" has recorded at the etcd.
Use "follow return" then. Make sure that the members stay stopped.`,
		Example: `  follow reopen --force --to=https://10.0.0.1:2379 --to-cacert=ca.pem --to-password-file=root.txt`,
	}
	o.addTargetFlags(cmd.Flags())
	cmd.Flags().BoolVar(&force, "force", false, "open the etcd, and accept the loss of the changes that it has not got")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 || len(o.to) == 0 {
			return cmdline.BadArguments("follow reopen takes no arguments, and needs --to, the etcd")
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
		ctx, stop := here.CommandContext(cmd)
		defer stop()
		result, err := failback.Reopen(ctx, options, func(revision int64, endpoints []string) error {
			if connect.HasEndpoints(cmd) || f.Globals.DiscoverySRV != "" || f.Globals.Context != "" {
				if err := checkGiven(cmd, here.Spec.Endpoints, endpoints); err != nil {
					return err
				}
				endpoints = slices.Concat(here.Spec.Endpoints, endpoints)
			}
			endpoints = slices.DeleteFunc(endpoints, func(e string) bool { return slices.Contains(o.to, e) }) // the etcd may have that address now
			if err := mustBeSilent(ctx, here, endpoints); err != nil || force {
				return err
			}
			return fmt.Errorf("nothing was changed. The etcd is at revision %d, and no member of Holdfast answers at %q. Check that these are its addresses. "+
				"Every later change of that cluster is lost if you open the etcd: add --force to do so", revision, endpoints)
		})
		progress.End()
		switch {
		case err != nil:
			return cmdline.WithExitCode(cmdline.ExitFailed, err)
		case f.Globals.WriteOut == "json":
			return json.NewEncoder(cmd.OutOrStdout()).Encode(result)
		case result.Before:
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "The etcd is open already, at revision %d. Nothing was changed.\n", result.Revision)
		default:
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "The etcd accepts writes. It is at revision %d. Every later change of Holdfast is lost; their number cannot be known.\n"+
				"Point clients at the etcd, and restart those that keep revisions, such as kube-apiserver. Do not start the members of Holdfast again.\n", result.Revision)
		}
		return err
	})
	return cmd
}

// checkGiven fails for a given endpoint that cannot be asked, because its silence proves nothing. If the etcd has recorded
// the cluster's endpoints, those decide, and it only warns: the names of lost machines may be gone from DNS.
func checkGiven(cmd *cobra.Command, given, recorded []string) error {
	for _, endpoint := range given {
		if err := doctor.Resolve(endpoint); err != nil && len(recorded) > 0 {
			cmdline.Warn(cmd, "the endpoint %q cannot be checked: %v.", endpoint, err)
		} else if err != nil {
			return fmt.Errorf("nothing was changed, because the endpoint %q cannot be checked: %w. Correct it, or give the member's last IP address", endpoint, err)
		}
	}
	return nil
}

// silenceTimeout is how long a member has to answer before it counts as lost.
const silenceTimeout = 5 * time.Second

// errEtcdAnswers means that an endpoint is that of an etcd, so it says nothing about the lost cluster.
var errEtcdAnswers = errors.New("an etcd answers")

// mustBeSilent checks that the lost Holdfast cluster is down, so that an etcd can be opened for writes in its
// place. It fails if anything but an etcd answers at one of the endpoints, or if there is no endpoint besides
// those of an etcd.
func mustBeSilent(ctx context.Context, c *connect.Connector, endpoints []string) error {
	answers := make([]error, len(endpoints))
	parallel.Each(endpoints, func(i int, endpoint string) { answers[i] = probe(ctx, c, endpoint) })
	if answers = slices.DeleteFunc(answers, func(err error) bool { return err == errEtcdAnswers }); len(answers) == 0 {
		return errors.New("nothing was changed, because the members of the lost cluster are not known: name them with --endpoints, " +
			"by addresses that the etcd does not have, so that this command can check that none answers")
	}
	if i := slices.IndexFunc(answers, func(err error) bool { return err != nil }); i >= 0 {
		return fmt.Errorf("nothing was changed, because Holdfast may still accept writes: %w. Go back with \"follow return\", or stop all members first", answers[i])
	}
	return ctx.Err()
}

// probe returns nil if nothing answers at endpoint, errEtcdAnswers if an etcd
// does, and otherwise an error that says what answers. It does not log in,
// which needs a quorum. A refusal is an answer too.
func probe(ctx context.Context, c *connect.Connector, endpoint string) error {
	anonymous := *c
	anonymous.Spec.Auth, anonymous.Diagnoses = nil, true
	timeout := max(c.Timeout, silenceTimeout)
	if found, refused := anonymous.Diagnose(ctx, []string{endpoint}, timeout); refused {
		return fmt.Errorf("something answers at %s (%s)", endpoint, strings.TrimSuffix(found.Sentence, "."))
	}
	client, err := anonymous.Open(endpoint)
	if err != nil {
		return nil // it does not log in, so only the connection has failed
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn := client.ActiveConnection()
	if _, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(false)); ctx.Err() != nil || connect.MemberLost(err) && conn.GetState() != connectivity.Ready {
		return nil
	}
	if _, err := holdfastpb.NewFollowClient(conn).State(ctx, &holdfastpb.FollowStateRequest{}); status.Code(err) == codes.Unimplemented {
		return errEtcdAnswers
	}
	return fmt.Errorf("a member answers at %s", endpoint)
}
