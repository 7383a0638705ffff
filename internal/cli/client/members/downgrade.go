package members

import (
	"context"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
)

// DowngradeCommand returns the command downgrade.
func DowngradeCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "downgrade <subcommand>",
		Short: "Record a target version for etcd's downgrade procedure; nothing is converted",
		Long: `Record a target version for etcd's downgrade procedure.

Holdfast's own files do not depend on the version, so nothing is converted: the target is remembered and reported by
"endpoint status". To go to etcd itself, restore a snapshot there.`,
	}
	cmd.AddCommand(
		downgradeStep(f, "validate", "validate <version>", "Check whether the cluster can be downgraded to a version", clientv3.DowngradeValidate),
		downgradeStep(f, "enable", "enable <version>", "Start a downgrade to a version", clientv3.DowngradeEnable),
		downgradeStep(f, "cancel", "cancel", "Cancel the downgrade", clientv3.DowngradeCancel),
	)
	return cmd
}

// downgradeStep returns the subcommand of downgrade that sends the action do.
// step names it in the reply; use and short are its help.
func downgradeStep(f *connect.Program, step, use, short string, do clientv3.DowngradeAction) *cobra.Command {
	return &cobra.Command{
		Use:   use,
		Short: short,
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			target := ""
			if do != clientv3.DowngradeCancel {
				switch {
				case len(args) < 1:
					return cmdline.BadArguments("TARGET_VERSION not provided")
				case len(args) > 1:
					return cmdline.BadArguments("too many arguments")
				case args[0] == "":
					return cmdline.BadArguments("target version not provided")
				}
				target = args[0]
			}
			return f.Call(cmd, output.WithProtobuf, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
				resp, err := client.Downgrade(ctx, do, target)
				return output.SentenceReply((*pb.DowngradeResponse)(resp), "Downgrade %s success, cluster version %s", step, (*pb.DowngradeResponse)(resp).GetVersion()), err
			})
		}),
	}
}
