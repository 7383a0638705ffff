package browse

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/holdfastpb"
)

// DuCommand returns the command du.
func DuCommand(f *connect.Program) *cobra.Command {
	var delimiter, consistency string
	var limit int64
	cmd := &cobra.Command{
		Use:   "du [prefix]",
		Short: "Show the prefixes and the keys that take the most space",
		Long: `Show the prefixes that take the most space, and then the largest keys. Each line has the number of keys, the bytes of these keys with
their values, and the prefix or key.

A prefix is left out if 90% of its bytes are under a longer one. Old revisions, which take space until a compaction, do not
count. All keys are read, which takes a few seconds for ten million.`,
		Example: `  du
  du /registry/ --limit=50
  du -w json --text`,
	}
	flags := cmd.Flags()
	flags.StringVar(&delimiter, "delimiter", "/", "the delimiter that ends a prefix")
	flags.Int64Var(&limit, "limit", 20, "how many prefixes and how many keys to show, at most 1000")
	connect.AddConsistencyFlag(cmd, &consistency)
	cmd.Args = cmdline.Args(cobra.MaximumNArgs(1), "du needs one prefix or none, and got %d arguments")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case limit < 1 || limit > 1000:
			return cmdline.BadArguments("--limit must be from 1 to 1000")
		case consistency != "l" && consistency != "s":
			return cmdline.BadArguments("--consistency must be l or s")
		}
		r := &holdfastpb.LargestRequest{Delimiter: []byte(delimiter), Limit: limit, Serializable: consistency == "s"}
		r.Prefix = []byte(cmp.Or(args...))
		return f.Browse(cmd, func(ctx context.Context, client holdfastpb.BrowseClient, p *output.Printer) error {
			progress := terminal.StartProgress(cmd, "reading keys")
			defer progress.End()
			stream, err := client.Largest(ctx, r)
			var last *holdfastpb.LargestResponse
			err = connect.ReceiveAll(stream, err, func(next *holdfastpb.LargestResponse) error {
				last = next
				if next.All > 0 {
					progress.Set("read %d of about %d keys", next.Searched, next.All)
				} else {
					progress.Set("read %d keys", next.Searched)
				}
				return nil
			})
			if err != nil {
				return err
			}
			progress.End()
			return p.Print(output.LargestReply(listEntries(last.GetPrefixes()), listEntries(last.GetValues())))
		})
	})
	return cmd
}

func listEntries(names []*holdfastpb.Name) []output.ListEntry {
	list := make([]output.ListEntry, len(names))
	for i, n := range names {
		list[i] = output.ListEntry{Key: n.Name, Below: n.Below, Keys: n.Keys, Bytes: n.Bytes, Changed: n.Changed}
	}
	return list
}
