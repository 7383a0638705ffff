package keyspace

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/charset"
)

// TxnCommand returns the command txn.
func TxnCommand(f *connect.Program) *cobra.Command {
	var interactive bool
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "Run several requests as one conditional transaction",
		Long: `Run several requests as one conditional transaction.

Standard input holds three lists, one item a line, each list ended by an empty line: the conditions; the requests
to run if all conditions hold; the requests to run if not. Any of them may be empty.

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
		t, err := readTransaction(cmd.InOrStdin(), prompts, cmd.ErrOrStderr())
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

// transaction is the content of the standard input.
type transaction struct {
	compares []clientv3.Cmp
	success  []clientv3.Op
	failure  []clientv3.Op
	warned   bool // a range will be deleted, and a warning was printed
}

// readTransaction reads the three lists from stdin. It prints the title of each on prompts.
func readTransaction(stdin io.Reader, prompts, stderr io.Writer) (*transaction, error) {
	var t transaction
	lines := bufio.NewReader(charset.NewReader(stdin))
	fmt.Fprintln(prompts, "compares:")
	err := readList(lines, func(line string) error {
		cmp, err := parseCompare(line)
		t.compares = append(t.compares, cmp)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, branch := range []struct {
		name string
		ops  *[]clientv3.Op
	}{{"success", &t.success}, {"failure", &t.failure}} {
		fmt.Fprintf(prompts, "%s requests (get, put, del):\n", branch.name)
		err := readList(lines, func(line string) error {
			op, warned, err := parseRequest(line, stderr)
			t.warned = t.warned || warned
			*branch.ops = append(*branch.ops, op)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return &t, nil
}

// readList passes each line before an empty one to item. An input that ends without an empty line
// is refused, so that no partial transaction is executed.
func readList(lines *bufio.Reader, item func(line string) error) error {
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return &cmdline.Error{Code: cmdline.ExitBadInput, Err: err, Hint: "The input ended within the transaction. Put an empty line after each of its three lists, the last one included."}
		}
		if line = strings.TrimSpace(line); line == "" {
			return nil
		}
		if err := item(line); err != nil {
			if _, ok := err.(*cmdline.Error); ok {
				return err
			}
			f := &cmdline.Error{Code: cmdline.ExitBadInput, Err: err}
			if strings.ContainsRune(line, 0) {
				f.Hint = "The input looks like UTF-16 without a byte-order mark. Save it as UTF-8."
			}
			return f
		}
	}
}
