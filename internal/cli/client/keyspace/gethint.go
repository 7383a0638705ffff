package keyspace

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/terminal"
)

// suggestPrefix names --prefix if longer keys begin with a key that does not exist. It does nothing if a program reads
// the output, so a script causes no second request.
func (g *getFlags) suggestPrefix(ctx context.Context, cmd *cobra.Command, client *clientv3.Client, key string) {
	stderr := cmd.ErrOrStderr()
	if !terminal.ScreenOf(cmd, stderr).Terminal || !terminal.IsTerminal(cmd.OutOrStdout()) {
		return
	}
	longer, err := client.Get(ctx, key+"\x00", clientv3.WithRange(clientv3.GetPrefixRangeEnd(key)),
		clientv3.WithRev(max(g.rev, 0)), clientv3.WithCountOnly(), clientv3.WithSerializable())
	// The get has succeeded, even if its user may not read the longer keys.
	if err == nil && longer.Count > 0 {
		fmt.Fprintf(stderr, "There is no key %q, but other keys begin with it. Add --prefix to get them.\n", key)
	}
}
