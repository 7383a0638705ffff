package migration

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cli/connect"
	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/holdfastpb"
)

func endCommand(f *connect.Program) *cobra.Command {
	const long = `Forget the source after a cut-over, when you no longer need a failback.

If the source is an etcd that still runs, its clients are locked out first, so that they get an error instead of old
values. Only root and the user of --follow-user can still read there.`
	return followAction(f, "end", "Forget the source", long,
		func(ctx context.Context, c holdfastpb.FollowClient, w io.Writer) (proto.Message, error) {
			r, err := c.End(ctx, &holdfastpb.FollowEndRequest{CloseSource: true})
			if err != nil {
				return nil, err
			}
			fmt.Fprintln(w, "This cluster has forgotten its source.")
			if len(r.StillAdmitted) > 0 {
				fmt.Fprintf(w, "The etcd still runs, and now refuses all users but %q. Stop it for good.\n",
					r.StillAdmitted)
			} else {
				fmt.Fprintf(w, "The source was left as it is, because %s.\n",
					cmp.Or(r.NotClosed, "the leader runs an older release"))
				// Only the source knows whether it was reopened, and the cluster could not ask it.
				fmt.Fprintln(w, `Make sure that it is stopped for good, unless you have run "follow reopen" on it since `+
					"the last cut-over. In that case it has the current keys, and this cluster must not serve clients: "+
					"see "+remedy.InManual("migration.md#if-holdfast-is-lost")+".")
			}
			return r, nil
		})
}
