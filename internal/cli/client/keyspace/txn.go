package keyspace

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

// TxnCommand returns the command txn.
func TxnCommand(f *connect.Program) *cobra.Command {
	var interactive bool
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "Run several requests as one conditional transaction",
		Long: `Run several requests as one conditional transaction.

Standard input holds three lists, one item a line, each list ended by an empty line: the conditions; the requests
to run if all conditions hold; the requests to run if not. Any of them may be empty. Text after a condition
or after the third list is refused.

A condition compares one fact about a key, with =, !=, < or >, to a quoted value:

  value("key") = "text"      create("key") > "7"      the revision that created it
  version("key") = "0"       mod("key") < "9"         the revision that last changed it
  lease("key") = "1a2b"      in hexadecimal, as put --lease takes it

(val, ver, c and m are short for value, version, create and mod.) A key that does not exist has version, create,
mod and lease 0. A request is a get, put or del with its flags, as on the command line; a word that holds spaces
needs quotes: 'as it is', or "with \n and other escapes".`,
		Example: `  txn <<'END'
  version("seat") = "0"

  put seat Ada

  get seat

  END`,
	}
	cmd.Flags().BoolVarP(&interactive, "interactive", "i", false, "ask for each list")
	cmd.Args = cmdline.Args(cobra.NoArgs, "txn command does not accept argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		c, p, err := f.Connect(cmd, output.UsualFormats)
		if err != nil {
			return err
		}
		prompts := io.Discard
		if interactive {
			prompts = cmd.OutOrStdout()
		} else {
			terminal.PrintIfInteractive(cmd, "Type the comparisons, the requests if they hold, and the requests if not: each list ends with an empty line.")
		}
		t, err := readTransaction(cmd.InOrStdin(), connect.RequestLimit(cmd), prompts, cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		if slices.ContainsFunc(slices.Concat(t.success, t.failure), func(op clientv3.Op) bool { return op.IsDelete() && len(op.RangeBytes()) > 0 }) {
			if err := f.AnnounceContext(cmd); err != nil {
				return err
			}
		}
		if t.warned {
			time.Sleep(rangeDelay)
		}
		return c.Call(p, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			resp, err := client.Txn(ctx).If(t.compares...).Then(t.success...).Else(t.failure...).Commit()
			return output.TxnReply((*pb.TxnResponse)(resp)), err
		})
	})
	return cmd
}
