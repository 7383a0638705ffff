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

// SearchPageSize is how many keys are asked for at a time.
const SearchPageSize = 1000

// FindCommand returns the command find.
func FindCommand(f *connect.Program) *cobra.Command {
	var long bool
	var limit int64
	var consistency string
	r := &holdfastpb.SearchRequest{}
	cmd := &cobra.Command{
		Use:   "find <text> [prefix]",
		Short: "Find the keys whose names contain a text",
		Long: `Print the keys whose names contain a text, in any case, as they are found. With a prefix, only keys that begin with it are searched.
A table and -w json also have the size of each key and the revision of its latest change.

The member scans all of these keys, which takes a few seconds for ten million. Ctrl-C ends the search.`,
		Example: `  find limits
  find web-7 /registry/pods/
  find Limits --exact-case --long`,
	}
	flags := cmd.Flags()
	flags.BoolVar(&r.ExactCase, "exact-case", false, "find only names that have the text in the same case")
	flags.BoolVarP(&long, "long", "l", false, "print lines as ls does: 1, the bytes of the key with its value, and the key")
	flags.Int64Var(&limit, "limit", 0, "stop after this many keys (0 means all)")
	connect.AddConsistencyFlag(cmd, &consistency)
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < 1 || len(args) > 2 || args[0] == "":
			return cmdline.BadArguments("find needs a text and an optional prefix, as in: find limits /shop/")
		case limit < 0:
			return cmdline.BadArguments("--limit must be 0 or more")
		case consistency != "l" && consistency != "s":
			return cmdline.BadArguments("--consistency must be l or s")
		}
		r.Text, r.Serializable = args[0], consistency == "s"
		if len(args) == 2 {
			r.Prefix = []byte(args[1])
		}
		return f.Browse(cmd, func(ctx context.Context, client holdfastpb.BrowseClient, p *output.Printer) error {
			names := !long && p.Format == output.Simple
			progress := terminal.StartProgress(cmd, "searching keys")
			err := searchKeys(ctx, client, r, limit, progress, func(keys []output.ListEntry) error {
				p.List("NAME", keys, names)
				return p.Err
			})
			progress.End()
			p.EndList("key", names) // what was found before Ctrl-C is shown
			return cmp.Or(err, p.Err)
		})
	})
	return cmd
}

// searchKeys passes the keys that r finds to show, page by page. A limit of 0 means all keys.
func searchKeys(ctx context.Context, client holdfastpb.BrowseClient, r *holdfastpb.SearchRequest, limit int64, progress *terminal.Progress, show func([]output.ListEntry) error) error {
	found, searchedBefore := int64(0), int64(0)
	for {
		r.Limit = SearchPageSize
		if limit > 0 {
			r.Limit = min(limit-found, SearchPageSize)
		}
		stream, err := client.Search(ctx, r)
		more, searched := false, int64(0)
		err = connect.ReceiveAll(stream, err, func(next *holdfastpb.SearchResponse) error {
			more, searched = next.More, next.Searched
			if next.All > 0 {
				progress.Set("searched %d of about %d keys", searchedBefore+searched, max(next.All, searchedBefore+searched))
			} else {
				progress.Set("searched %d keys", searchedBefore+searched)
			}
			if len(next.Keys) == 0 {
				return nil
			}
			found += int64(len(next.Keys))
			r.After = next.Keys[len(next.Keys)-1].Name
			return progress.Suspend(func() error { return show(listEntries(next.Keys)) })
		})
		if err != nil || !more || found == limit {
			return err
		}
		searchedBefore += searched
	}
}
