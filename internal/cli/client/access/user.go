package access

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

// UserCommand returns the command user.
func UserCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "user <subcommand>",
		Short: "Manage users, their passwords and their roles",
	}
	cmd.AddCommand(userAddCommand(f), userGetCommand(f), userPasswdCommand(f), userDeleteCommand(f),
		userRevokeRoleCommand(f))
	return f.WithRPCs(cmd, []connect.RPC{
		{Use: "list", Short: "List all users", Formats: output.WithProtobuf,
			Usage: "user list command requires no arguments",
			Send: func(ctx context.Context, client *clientv3.Client, _ []string) (output.Reply, error) {
				resp, err := client.UserList(ctx)
				return output.UsersReply((*pb.AuthUserListResponse)(resp)), err
			}},
		{Use: "grant-role <user name> <role name>", Short: "Grant a role to a user", Formats: output.UsualFormats,
			Args: 2, Usage: "user grant command requires user name and role name as its argument",
			Send: func(ctx context.Context, client *clientv3.Client, args []string) (output.Reply, error) {
				resp, err := client.UserGrantRole(ctx, args[0], args[1])
				return output.SentenceReply((*pb.AuthUserGrantRoleResponse)(resp), "Role %s is granted to user %s", args[1], args[0]), err
			}},
	})
}

func userDeleteCommand(f *connect.Program) *cobra.Command {
	return takingAccess(f, connect.RPC{Use: "delete <user name>", Short: "Delete a user",
		Args: 1, Usage: "user delete command requires user name as its argument",
		Send: func(ctx context.Context, client *clientv3.Client, args []string) (output.Reply, error) {
			resp, err := client.UserDelete(ctx, args[0])
			return output.SentenceReply((*pb.AuthUserDeleteResponse)(resp), "User %s deleted", args[0]), err
		}})
}

func userRevokeRoleCommand(f *connect.Program) *cobra.Command {
	return takingAccess(f, connect.RPC{Use: "revoke-role <user name> <role name>", Short: "Revoke a role from a user",
		Args: 2, Usage: "user revoke-role requires user name and role name as its argument",
		Send: func(ctx context.Context, client *clientv3.Client, args []string) (output.Reply, error) {
			resp, err := client.UserRevokeRole(ctx, args[0], args[1])
			return output.SentenceReply((*pb.AuthUserRevokeRoleResponse)(resp),
				"Role %s is revoked from user %s", args[1], args[0]), err
		}})
}

// takingAccess returns the command of an RPC that takes all roles of the user in its first argument, or else the role
// in its second.
func takingAccess(f *connect.Program, r connect.RPC) *cobra.Command {
	cmd := &cobra.Command{Use: r.Use, Short: r.Short, Args: cmdline.Args(cobra.ExactArgs(r.Args), r.Usage)}
	cmdline.AddYesFlag(cmd)
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		var change loginChange
		if len(args) == 1 || args[1] == "root" {
			change = losingRoot(args[0])
		}
		return callAndPrint(f, cmd, change, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			return r.Send(ctx, client, args)
		})
	})
	return cmd
}

// callAndPrint is Program.Call for a request that may lock root out. change is nil if it cannot.
func callAndPrint(f *connect.Program, cmd *cobra.Command, change loginChange,
	call func(context.Context, *clientv3.Client) (output.Reply, error),
) error {
	if change == nil {
		return f.Call(cmd, output.UsualFormats, call)
	}
	c, printer, err := f.Connect(cmd, output.UsualFormats)
	if err != nil {
		return err
	}
	var reply output.Reply
	err = requestUnlessLockedOut(cmd, c, change, func(ctx context.Context, client *clientv3.Client) (err error) {
		reply, err = call(ctx, client)
		return err
	})
	if err != nil {
		return err
	}
	return printer.Print(reply)
}

func userAddCommand(f *connect.Program) *cobra.Command {
	var interactive, noPassword bool
	var fromFlag string
	cmd := &cobra.Command{
		Use:   "add <user name or user:password> [options]",
		Short: "Add a user",
		Long: `Add a user.

The password is asked for twice, unless it follows the name after a colon, or --new-user-password has it, or
--interactive=false lets it be read from standard input. Other users of the machine can see a command line.`,
		Example: `  user add alice
  user add --no-password host1.example.com
  user add bob --interactive=false < password.txt`,
	}
	cmd.Flags().BoolVar(&interactive, "interactive", true, "ask for the password on the terminal; if false, read it from standard input")
	cmd.Flags().StringVar(&fromFlag, "new-user-password", "", "the password")
	cmd.Flags().BoolVar(&noPassword, "no-password", false, "add a user without a password, who authenticates only by the common name of a certificate")
	cmd.Args = cmdline.Args(cobra.ExactArgs(1), "user add command requires user name as its argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		user, password := args[0], fromFlag
		if !noPassword && fromFlag == "" {
			name, given, found := strings.Cut(args[0], ":")
			switch {
			case found && name == "":
				return cmdline.BadArguments("empty user name is not allowed")
			case found:
				user, password = name, given
			default:
				var err error
				if password, err = newPassword(cmd, user, interactive); err != nil {
					return err
				}
			}
		}
		if noPassword {
			password = ""
		}
		return f.Call(cmd, output.UsualFormats, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.UserAddWithOptions(ctx, user, password, &clientv3.UserAddOptions{NoPassword: noPassword})
			return output.SentenceReply((*pb.AuthUserAddResponse)(resp), "User %s created", user), err
		})
	})
	return cmd
}

// newPassword asks for a password twice. If interactive is false, it reads one word from standard input instead.
func newPassword(cmd *cobra.Command, name string, interactive bool) (string, error) {
	if !interactive {
		line, err := terminal.ReadPasswordLine(cmd.InOrStdin())
		if err != nil && !errors.Is(err, terminal.ErrNoPassword) {
			return "", cmdline.BadArguments("%w", err)
		}
		return append(strings.Fields(line), "")[0], nil
	}
	first, err := terminal.AskSecret(cmd.InOrStdin(), cmd.ErrOrStderr(), fmt.Sprintf("Password of %s: ", name))
	if err != nil {
		return "", cmdline.BadArguments("failed to ask password: %w", err)
	}
	if first == "" {
		return "", cmdline.BadArguments("empty password")
	}
	second, err := terminal.AskSecret(cmd.InOrStdin(), cmd.ErrOrStderr(), fmt.Sprintf("Type password of %s again for confirmation: ", name))
	if err != nil {
		return "", cmdline.BadArguments("failed to ask password: %w", err)
	}
	if first != second {
		return "", cmdline.BadArguments("given passwords are different")
	}
	return first, nil
}

func userGetCommand(f *connect.Program) *cobra.Command {
	var detail bool
	cmd := &cobra.Command{Use: "get <user name> [options]", Short: "Show the roles of a user"}
	cmd.Flags().BoolVar(&detail, "detail", false, "show the permissions of the roles instead")
	cmd.Args = cmdline.Args(cobra.ExactArgs(1), "user get command requires user name as its argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if detail {
			return userDetail(f, cmd, args[0])
		}
		return f.Call(cmd, output.WithProtobuf, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.UserGet(ctx, args[0])
			return output.UserReply(args[0], (*pb.AuthUserGetResponse)(resp)), err
		})
	})
	return cmd
}

// userDetail prints the permissions of each of the user's roles.
func userDetail(f *connect.Program, cmd *cobra.Command, name string) error {
	c, p, err := f.Connect(cmd, output.UsualFormats)
	if err != nil {
		return err
	}
	return c.Request(func(ctx context.Context, client *clientv3.Client) error {
		resp, err := client.UserGet(ctx, name)
		if err != nil {
			return err
		}
		s := &terminal.Writer{Out: terminal.SafeStdout(cmd)}
		s.Printf("User: %s\n", name)
		for _, role := range resp.Roles {
			s.Printf("\n")
			if s.Err != nil {
				return s.Err
			}
			resp, err := client.RoleGet(ctx, role)
			if err != nil {
				return err
			}
			if err := p.Print(output.RoleReply(role, (*pb.AuthRoleGetResponse)(resp))); err != nil {
				return err
			}
		}
		return s.Err
	})
}

func userPasswdCommand(f *connect.Program) *cobra.Command {
	var interactive bool
	cmd := &cobra.Command{Use: "passwd <user name> [options]", Short: "Change the password of a user"}
	cmd.Flags().BoolVar(&interactive, "interactive", true, "ask for the password on the terminal; if false, read it from standard input")
	cmdline.AddYesFlag(cmd)
	cmd.Args = cmdline.Args(cobra.ExactArgs(1), "user passwd command requires user name as its argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		password, err := newPassword(cmd, args[0], interactive)
		if err != nil {
			return err
		}
		var change loginChange
		if password == "" {
			change = losingPassword(args[0])
		}
		return callAndPrint(f, cmd, change, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.UserChangePassword(ctx, args[0], password)
			return output.SentenceReply((*pb.AuthUserChangePasswordResponse)(resp), "Password updated"), err
		})
	})
	return cmd
}
