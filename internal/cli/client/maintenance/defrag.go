package maintenance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

// DefragCommand returns the command defrag.
func DefragCommand(f *connect.Program) *cobra.Command {
	var cluster, purge bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "defrag",
		Short: "With --purge, erase compacted values from disk; otherwise only etcd members need it",
		Long: "Defragment etcd members. Holdfast members free space automatically, and answer at once.\n" +
			"One whose disk is full answers when it has freed the compacted data, or says how much room it lacks.\n\n" +
			"With --purge, a Holdfast member rewrites its store and its log, so that no file keeps a value that was deleted or replaced and\n" +
			"then compacted. Later backups and snapshots do not have it either. The member serves meanwhile. The command checks the disk space\n" +
			"first, lists what may still hold deleted values, and may be stopped and run again at any moment. Use it with --cluster.",
	}
	cmd.Flags().BoolVar(&purge, "purge", false, "remove compacted values from all files of the members")
	cmdline.DurationVar(cmd.Flags(), &wait, "wait", time.Hour, "with --purge: how long each member may take")
	cmd.PersistentFlags().BoolVar(&cluster, "cluster", false, "all members of the cluster, found through the given endpoints")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case !purge && cmd.Flags().Changed("wait"):
			return cmdline.BadArguments("--wait needs --purge; --command-timeout limits a plain defrag")
		case purge && cmd.Flags().Changed("write-out") && output.CheckSimpleOrJSON(f.Globals.WriteOut) != nil:
			return cmdline.BadArguments("defrag --purge writes plain text or JSON only")
		}
		c, err := f.TextConnector(cmd)
		if err != nil {
			return err
		}
		endpoints, err := c.Endpoints(cluster)
		if err != nil {
			return err
		}
		if purge {
			return purgeAll(cmd, c, endpoints, cluster, wait)
		}
		failures := 0
		progress := terminal.NewProgress(cmd.ErrOrStderr())
		for i, endpoint := range endpoints {
			progress.Set("member %d of %d: %s", i+1, len(endpoints), endpoint)
			start := time.Now()
			err := c.At(endpoint).Request(func(ctx context.Context, client *clientv3.Client) error {
				_, err := client.Defragment(ctx, endpoint)
				return err
			})
			took := time.Since(start)
			progress.End()
			switch {
			case err == nil:
				fmt.Fprintf(cmd.OutOrStdout(), "Finished defragmenting etcd member[%s]. took %s\n", endpoint, took)
			case cmdline.ExitCode(err) != cmdline.ExitFailed: // no client could be created, as with a wrong password
				return err
			default:
				fmt.Fprintf(cmd.ErrOrStderr(), "Failed to defragment etcd member[%s]. took %s. (%v)\n", endpoint, took, err)
				if cause := c.Cause(c.Timeout, endpoint); cause != "" {
					cmdline.Warn(cmd, "%s", cause)
				}
				failures++
			}
		}
		if failures > 0 {
			return cmdline.Exit(cmdline.ExitFailed, errors.New("some members were not defragmented"))
		}
		return nil
	})
	return cmd
}
