// Package members has the commands that show and change the members and their versions: member, endpoint, move-leader,
// upgrade and downgrade.
package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/lib/shell"
)

// MemberCommand returns the command member.
func MemberCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member <subcommand>",
		Short: "List, add, remove, update and promote the members of the cluster",
	}
	cmd.AddCommand(memberAddCommand(f), memberListCommand(f), memberPromoteCommand(f), memberRemoveCommand(f), memberRepairCommand(f), memberReplaceCommand(f), memberUpdateCommand(f))
	cmd.AddCommand(memberRolesCommand(f))
	return cmd
}

func memberListCommand(f *connect.Program) *cobra.Command {
	var consistency string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the members of the cluster",
		Long: `List the members of the cluster.

In the simple format a line holds, separated by commas: id, whether it has started, name, peer URLs, client URLs,
whether it is a learner.`,
	}
	connect.AddConsistencyFlag(cmd, &consistency)
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		option, err := connect.ConsistencyOption(consistency)
		if err != nil {
			return err
		}
		f.Globals.PreferTable(cmd)
		return f.Call(cmd, output.UsualFormats|output.WithEtcdctlTable, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.MemberList(ctx, option)
			return output.MembersReply((*pb.MemberListResponse)(resp)), err
		})
	})
	return cmd
}

func memberAddCommand(f *connect.Program) *cobra.Command {
	var urls string
	var learner bool
	cmd := &cobra.Command{
		Use:   "add <memberName> [options]",
		Short: "Add a member to the cluster",
		Long: `Add a member to the cluster.

In the simple format this prints the settings with which the new member is to be started, for its environment.`,
		Example: `  member add fourth --peer-urls=http://10.0.0.4:2380
  member add fourth --peer-urls=http://10.0.0.4:2380 --learner`,
	}
	cmd.Flags().StringVar(&urls, "peer-urls", "", "peer URLs of the new member, separated by commas")
	cmd.Flags().BoolVar(&learner, "learner", false, "add the member as a learner, which replicates the data but does not vote")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < 1:
			return cmdline.BadArguments("member name not provided")
		case len(args) > 1:
			advice := "too many arguments"
			for _, a := range args {
				if strings.HasPrefix(strings.ToLower(a), "http") {
					advice += ", did you mean --peer-urls=" + a
				}
			}
			return cmdline.BadArguments("%s", advice)
		case urls == "":
			return cmdline.BadArguments("member peer urls not provided")
		}
		var shared, differing []string
		err := f.Call(cmd, output.WithProtobuf, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			add := client.MemberAdd
			if learner {
				add = client.MemberAddAsLearner
			}
			resp, err := add(ctx, strings.Split(urls, ","))
			if err == nil && terminal.IsInteractive(cmd) { // scripts get what etcdctl writes
				// The member is added whatever comes of this call, so its error must not fail the command.
				o, _ := readSettings(cmd.Context(), client, 0)
				shared, differing = doctor.SharedFlags(o)
			}
			return output.MemberAddReply(args[0], urls, (*pb.MemberAddResponse)(resp)), err
		})
		if err == nil && len(shared) > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "Also give it the settings of the other members: %s\n", shell.Command(shared...))
		}
		if note := shell.DifferingNote(differing); err == nil && note != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), note)
		}
		return explainUnhealthy(cmd, err)
	})
	return cmd
}

func memberRemoveCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove <member name or ID>",
		Short: "Remove a member from the cluster",
		Example: `  member remove node3
  member remove 8211f1d0f64f3269`,
	}
	cmdline.AddYesFlag(cmd)
	cmd.RunE = memberAction(f, func(cmd *cobra.Command, id uint64) error {
		if err := cmdline.Confirm(cmd, fmt.Sprintf("Member %x can never come back with its data. Remove it?", id)); err != nil {
			return err
		}
		listed := false
		err := f.Call(cmd, output.WithProtobuf, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			listed = slices.Contains(listedMembers(ctx, client), id)
			resp, err := client.MemberRemove(ctx, id)
			return output.MemberChangeReply(id, "removed from", (*pb.MemberRemoveResponse)(resp)), err
		})
		if err == nil && listed {
			fmt.Fprintf(cmd.ErrOrStderr(), stillListedNote, id)
		}
		return explainUnhealthy(cmd, err)
	})
	return cmd
}

// explainUnhealthy adds a hint to etcd's bare refusal of a change that would endanger the majority.
func explainUnhealthy(cmd *cobra.Command, err error) error {
	if !errors.Is(err, rpctypes.ErrUnhealthy) || !terminal.IsHoldfast(cmd) {
		return err
	}
	return &cmdline.Error{Code: cmdline.ExitFailed, Err: rpctypes.ErrUnhealthy,
		Hint: "Nothing was changed. A majority of the voters after the change must be healthy, and connected " +
			"for 5 s. \"holdfast status\" names those that are not."}
}

func memberUpdateCommand(f *connect.Program) *cobra.Command {
	var urls string
	cmd := &cobra.Command{
		Use:     "update <member name or ID> [options]",
		Short:   "Change the peer URLs of a member",
		Example: `  member update 8211f1d0f64f3269 --peer-urls=http://10.0.0.7:2380`,
	}
	cmd.Flags().StringVar(&urls, "peer-urls", "", "new peer URLs of the member, separated by commas")
	cmd.RunE = memberAction(f, func(cmd *cobra.Command, id uint64) error {
		if urls == "" {
			return cmdline.BadArguments("member peer urls not provided")
		}
		return f.Call(cmd, output.WithProtobuf, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.MemberUpdate(ctx, id, strings.Split(urls, ","))
			return output.MemberChangeReply(id, "updated in", (*pb.MemberUpdateResponse)(resp)), err
		})
	})
	return cmd
}

func memberPromoteCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote <member name or ID>",
		Short: "Promote a learner to a voting member",
	}
	cmd.RunE = memberAction(f, func(cmd *cobra.Command, id uint64) error {
		return f.Call(cmd, output.WithProtobuf, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.MemberPromote(ctx, id)
			return output.MemberChangeReply(id, "promoted in", (*pb.MemberPromoteResponse)(resp)), err
		})
	})
	return cmd
}
