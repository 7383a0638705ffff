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
	cmdline.AddYesFlag(cmd)
	cmd.Args = cmdline.Args(cobra.NoArgs, "auth enable command does not accept any arguments")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		c, err := f.TextConnector(cmd)
		if err == nil {
			err = requestUnlessLockedOut(cmd, c, enabling, enableAuth)
		}
		return printDone(cmd, "Authentication Enabled", err)
	})
	return cmd
}

// enableAuth enables authentication, and gives the user root the role root if it lacks that.
func enableAuth(ctx context.Context, client *clientv3.Client) error {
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
}

func authDisableCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{Use: "disable", Short: "Disable authentication"}
	cmdline.AddYesFlag(cmd)
	cmd.Args = cmdline.Args(cobra.NoArgs, "auth disable command does not accept any arguments")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if err := cmdline.Confirm(cmd, "Everybody who reaches the cluster can then read and write everything. Continue?"); err != nil {
			return err
		}
		c, err := f.TextConnector(cmd)
		if err == nil {
			err = c.Request(func(ctx context.Context, client *clientv3.Client) error {
				_, err := client.AuthDisable(ctx)
				return err
			})
		}
		return printDone(cmd, "Authentication Disabled", err)
	})
	return cmd
}

// printDone prints the message done, which is the same in every output format, unless the request has failed.
func printDone(cmd *cobra.Command, done string, err error) error {
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), done)
	return cmdline.WithExitCode(cmdline.ExitFailed, err)
}
