package client

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func (f *program) compactionCommand() *cobra.Command {
	var physical bool
	cmd := &cobra.Command{
		Use:   "compaction <revision>",
		Short: "Compact the history of keys before a revision",
	}
	cmd.Flags().BoolVar(&physical, "physical", false, "wait until the old versions are removed from the disk")
	cmd.RunE = action(func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return badArguments("compaction command needs 1 argument")
		}
		rev, err := strconv.ParseInt(args[0], 10, 64)
		if err != nil {
			return withExitCode(exitFailed, err)
		}
		c, err := f.connector(cmd)
		if err != nil {
			return err
		}
		if err := checkFormat(f.globals.writeOut); err != nil {
			return err
		}
		var opts []clientv3.CompactOption
		if physical {
			opts = append(opts, clientv3.WithCompactPhysical())
		}
		return c.request(func(ctx context.Context, client *clientv3.Client) error {
			if _, err := client.Compact(ctx, rev, opts...); err != nil {
				return err
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "compacted revision", rev)
			return err
		})
	})
	return cmd
}
