package backups

import (
	"context"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
)

// warnOfEarlierBackups is called after the first backup in the directory at path, which has the given mark and is not
// confirmed yet. A mount point without its disk looks like any empty directory. Only the cluster knows that there
// were backups before, so the warning is left out only if the cluster says that there were none.
func warnOfEarlierBackups(
	ctx context.Context, c *connect.Connector, cmd *cobra.Command, client *clientv3.Client, path string, mark uint64,
) {
	const advice = "If earlier backups belong there, check that their disk is mounted."
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	overview, err := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{})
	// A member of an older release has counted this backup already, so its answer tells nothing about earlier ones.
	counted := mark&command.BackupTag != command.BackupBegun
	switch {
	case err != nil || counted:
		cmdline.Warn(cmd, "%s had no backups. %s", path, advice)
	case overview.BackupRevision > 0:
		cmdline.Warn(cmd, "%s had no backups, although this cluster was backed up before, up to revision %d. %s",
			path, overview.BackupRevision, advice)
	}
}
