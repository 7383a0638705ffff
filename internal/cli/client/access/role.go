package access

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
)

// RoleCommand returns the command role.
func RoleCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "role <subcommand>",
		Short: "Manage roles and their permissions",
	}
	cmd.AddCommand(roleGrantCommand(f), roleRevokeCommand(f))
	return f.WithRPCs(cmd, []connect.RPC{
		{Use: "add <role name>", Short: "Add a role", Formats: output.UsualFormats,
			Args: 1, Usage: "role add command requires role name as its argument",
			Send: func(ctx context.Context, client *clientv3.Client, args []string) (output.Reply, error) {
				resp, err := client.RoleAdd(ctx, args[0])
				return output.SentenceReply((*pb.AuthRoleAddResponse)(resp), "Role %s created", args[0]), err
			}},
		{Use: "delete <role name>", Short: "Delete a role, and revoke it from all users", Formats: output.UsualFormats,
			Args: 1, Usage: "role delete command requires role name as its argument",
			Send: func(ctx context.Context, client *clientv3.Client, args []string) (output.Reply, error) {
				resp, err := client.RoleDelete(ctx, args[0])
				return output.SentenceReply((*pb.AuthRoleDeleteResponse)(resp), "Role %s deleted", args[0]), err
			}},
		{Use: "get <role name>", Short: "Show the permissions of a role", Formats: output.UsualFormats,
			Args: 1, Usage: "role get command requires role name as its argument",
			Send: func(ctx context.Context, client *clientv3.Client, args []string) (output.Reply, error) {
				resp, err := client.RoleGet(ctx, args[0])
				return output.RoleReply(args[0], (*pb.AuthRoleGetResponse)(resp)), err
			}},
		{Use: "list", Short: "List all roles", Formats: output.UsualFormats,
			Usage: "role list command requires no arguments",
			Send: func(ctx context.Context, client *clientv3.Client, _ []string) (output.Reply, error) {
				resp, err := client.RoleList(ctx)
				return output.RolesReply((*pb.AuthRoleListResponse)(resp)), err
			}},
	})
}

// permissionFlags has the flags that extend a permission from one key to several.
type permissionFlags struct{ prefix, fromKey bool }

func (p *permissionFlags) register(fs *pflag.FlagSet) {
	fs.BoolVar(&p.prefix, "prefix", false, "all keys that begin with <key>")
	fs.BoolVar(&p.fromKey, "from-key", false, "all keys from <key> on")
}

// keyRange converts the arguments "<key> [endkey]" and the flags to the key and
// range end of a permission.
func (p *permissionFlags) keyRange(args []string) (key, end string, err error) {
	switch {
	case (len(args) == 1 || args[0] == "") && p.prefix && p.fromKey:
		return "", "", cmdline.BadArguments("--from-key and --prefix flags are mutually exclusive")
	case args[0] == "":
		// An empty key means the lowest possible key. All keys have it as a prefix.
		if p.prefix || p.fromKey {
			return "\x00", "\x00", nil
		}
		return "\x00", "", nil
	case len(args) > 1 && p.prefix:
		return "", "", cmdline.BadArguments("unexpected endkey argument with --prefix flag")
	case len(args) > 1 && p.fromKey:
		return "", "", cmdline.BadArguments("unexpected endkey argument with --from-key flag")
	case len(args) > 1:
		return args[0], args[1], nil
	case p.prefix:
		return args[0], clientv3.GetPrefixRangeEnd(args[0]), nil
	case p.fromKey:
		return args[0], "\x00", nil
	}
	return args[0], "", nil
}

func roleGrantCommand(f *connect.Program) *cobra.Command {
	flags := &permissionFlags{}
	cmd := &cobra.Command{
		Use:   "grant-permission [options] <role name> <permission type> <key> [endkey]",
		Short: "Grant a role read, write or readwrite permission on keys",
		Example: `  role grant-permission readers read config/ --prefix
  role grant-permission writers readwrite a m`,
	}
	flags.register(cmd.Flags())
	cmd.Args = cmdline.Args(cobra.MinimumNArgs(3), "role grant command requires role name, permission type, and key [endkey] as its argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		kind, err := clientv3.StrToPermissionType(args[1])
		if err != nil {
			return cmdline.WithExitCode(cmdline.ExitBadArguments, err)
		}
		key, end, err := flags.keyRange(args[2:])
		if err != nil {
			return err
		}
		return f.Call(cmd, output.UsualFormats, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.RoleGrantPermission(ctx, args[0], key, end, kind)
			return output.SentenceReply((*pb.AuthRoleGrantPermissionResponse)(resp), "Role %s updated", args[0]), err
		})
	})
	return cmd
}

func roleRevokeCommand(f *connect.Program) *cobra.Command {
	flags := &permissionFlags{}
	cmd := &cobra.Command{
		Use:   "revoke-permission <role name> <key> [endkey]",
		Short: "Revoke a permission from a role; give the same key or range as in the grant",
	}
	flags.register(cmd.Flags())
	cmd.Args = cmdline.Args(cobra.MinimumNArgs(2), "role revoke-permission command requires role name and key [endkey] as its argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		key, end, err := flags.keyRange(args[1:])
		if err != nil {
			return err
		}
		keys := fmt.Sprintf("range [%s, %s)", args[1], end)
		switch end {
		case "":
			keys = "key " + args[1]
		case "\x00":
			keys = fmt.Sprintf("range [%s, <open ended>", args[1])
		}
		return f.Call(cmd, output.UsualFormats, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.RoleRevokePermission(ctx, args[0], key, end)
			return output.SentenceReply((*pb.AuthRoleRevokePermissionResponse)(resp), "Permission of %s is revoked from role %s", keys, args[0]), err
		})
	})
	return cmd
}
