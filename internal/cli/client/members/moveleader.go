package members

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

// MoveLeaderCommand returns the command move-leader.
func MoveLeaderCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move-leader <member name or ID>",
		Short: "Transfer leadership to another member",
		Long: `Transfer leadership to another member.

The endpoint of the leader must be among those given.`,
		Example: `  move-leader 8211f1d0f64f3269 --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379`,
	}
	cmd.Args = cmdline.Args(cobra.ExactArgs(1), "move-leader command needs 1 argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		target, err := strconv.ParseUint(args[0], 16, 64)
		if terminal.IsHoldfast(cmd) {
			if target, err = findMember(f, cmd, args[0]); err != nil {
				return err
			}
		} else if err != nil {
			return cmdline.BadArguments("%w", err)
		}
		c, p, err := f.Connect(cmd, output.WithProtobuf)
		if err != nil {
			return err
		}
		for _, endpoint := range c.Spec.Endpoints {
			found := false
			err := c.At(endpoint).Request(func(ctx context.Context, client *clientv3.Client) error {
				status, err := client.Status(ctx, endpoint)
				if err != nil || status.Header.GetMemberId() != status.Leader {
					return err
				}
				found = true
				resp, err := client.MoveLeader(ctx, target)
				if err != nil {
					return err
				}
				return p.Print(output.SentenceReply((*pb.MoveLeaderResponse)(resp), "Leadership transferred from %x to %x", status.Leader, target))
			})
			if err != nil || found {
				return err
			}
		}
		return cmdline.BadArguments("no leader endpoint given at %v", c.Spec.Endpoints)
	})
	return cmd
}
