// Package access has the commands that say who may do what, and who has done what: auth, user, role and audit.
package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
)

// AuthCommand returns the command auth.
func AuthCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "auth <subcommand>",
		Short: "Enable or disable authentication",
		Long: `Enable or disable authentication.

As long as authentication is not enabled, everybody may do everything. To enable it there must be a user root who
has the role root; "auth enable" creates that role and grants it to that user if necessary.`,
	}
	cmd.AddCommand(authEnableCommand(f), authDisableCommand(f))
	return f.WithRPCs(cmd, []connect.RPC{
		{Use: "status", Short: "Show whether authentication is enabled", Formats: output.WithProtobuf,
			Usage: "auth status command does not accept any arguments",
			Send: func(ctx context.Context, client *clientv3.Client, _ []string) (output.Reply, error) {
				resp, err := client.AuthStatus(ctx)
				return output.AuthStatusReply((*pb.AuthStatusResponse)(resp)), err
			}},
	})
}

func authEnableCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{Use: "enable", Short: "Enable authentication"}
	cmd.Args = cmdline.Args(cobra.NoArgs, "auth enable command does not accept any arguments")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		return setAuthEnabled(f, cmd, "Authentication Enabled", func(ctx context.Context, client *clientv3.Client) error {
			for {
				_, err := client.AuthEnable(ctx)
				if !errors.Is(err, rpctypes.ErrRootRoleNotExist) {
					return err
				}
				if _, err := client.RoleAdd(ctx, "root"); err != nil {
					return err
				}
				if _, err := client.UserGrantRole(ctx, "root", "root"); err != nil {
					return err
				}
			}
		})
	})
	return cmd
}

func authDisableCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{Use: "disable", Short: "Disable authentication"}
	cmdline.AddYesFlag(cmd)
	cmd.Args = cmdline.Args(cobra.NoArgs, "auth disable command does not accept any arguments")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if err := cmdline.Confirm(cmd, "Everybody who reaches the cluster can then read and write everything. Continue?"); err != nil {
			return err
		}
		return setAuthEnabled(f, cmd, "Authentication Disabled", func(ctx context.Context, client *clientv3.Client) error {
			_, err := client.AuthDisable(ctx)
			return err
		})
	})
	return cmd
}

// setAuthEnabled sends the request that enables or disables authentication, and
// prints the message done, which is the same in every output format.
func setAuthEnabled(f *connect.Program, cmd *cobra.Command, done string, request func(context.Context, *clientv3.Client) error) error {
	c, err := f.TextConnector(cmd)
	if err != nil {
		return err
	}
	return c.Request(func(ctx context.Context, client *clientv3.Client) error {
		if err := request(ctx, client); err != nil {
			return err
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), done)
		return err
	})
}
