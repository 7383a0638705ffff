package backups

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/directory"
)

// A mount point without its disk looks like any empty directory. Only the cluster knows that there were backups before.
// After one run the directory is not empty any more, also whenever the disk is lost again. So that run leaves a file,
// and every run warns while it sees that file. Mounting the disk hides it.
const (
	checkMountName = "CHECK-MOUNT"
	checkMountText = "This directory had no backups, although the cluster was backed up before. " +
		"Is its disk mounted?\n" +
		"\"holdfast backup\" warns until you remove this file.\n"
	mountAdvice = "If earlier backups belong there, check that their disk is mounted."
)

// noteEarlierBackups is called during the first backup in the directory at path. It creates the
// file CHECK-MOUNT if the cluster was backed up before. If the cluster cannot tell, only this run warns.
func noteEarlierBackups(
	ctx context.Context, c *connect.Connector, cmd *cobra.Command, client *clientv3.Client, path string,
) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	overview, err := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{})
	switch {
	case err != nil:
		cmdline.Warn(cmd, "%s had no backups. %s", path, mountAdvice)
	case overview.BackupRevision > 0:
		file := filepath.Join(path, checkMountName)
		return directory.Replace(vfs.Default, file, file+".part", strings.NewReader(checkMountText))
	}
	return nil
}

// warnOfEarlierBackups warns if the directory at path has the file CHECK-MOUNT.
func warnOfEarlierBackups(cmd *cobra.Command, path string) {
	file := filepath.Join(path, checkMountName)
	if _, err := os.Stat(file); err == nil {
		cmdline.Warn(cmd, "%s had no backups at first, although this cluster was backed up before. %s "+
			"If the directory is new on purpose, remove %s.", path, mountAdvice, file)
	}
}
