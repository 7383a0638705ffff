// Package maintenance has the commands for the space and the capacity of a cluster: alarm, defrag and check.
package maintenance

import (
	"context"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
)

// AlarmCommand returns the command alarm.
func AlarmCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "alarm <subcommand>",
		Short: "List the alarms of the cluster, or clear them",
	}
	cmd.AddCommand(alarmDisarmCommand(f))
	return f.WithRPCs(cmd, []connect.RPC{
		{Use: "list", Short: "List all alarms", Formats: output.UsualFormats,
			Usage: "alarm list command accepts no arguments",
			Send: func(ctx context.Context, client *clientv3.Client, _ []string) (output.Reply, error) {
				resp, err := client.AlarmList(ctx)
				return output.AlarmReply((*pb.AlarmResponse)(resp)), err
			}},
	})
}

func alarmDisarmCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "disarm",
		Short: "Clear all alarms",
		Long: `Clear all alarms.

An alarm whose cause is still there comes back. NOSPACE clears itself when there is free space again.`,
	}
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if len(args) != 0 {
			return cmdline.BadArguments("alarm disarm command accepts no arguments")
		}
		return f.Call(cmd, output.UsualFormats, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
			return output.AlarmReply((*pb.AlarmResponse)(resp)), err
		})
	})
	return cmd
}
