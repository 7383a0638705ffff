// Package browse has the commands that give an overview of keys, load and permissions: ls, find, du, top and can.
package browse

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/holdfastpb"
)

type lsOptions struct {
	delimiter   string
	depth       int
	namesOnly   bool
	rev         int64
	consistency string
}

// lsPage is how many names are asked for at a time.
const lsPage = 1000

// LsCommand returns the command ls.
func LsCommand(f *connect.Program) *cobra.Command {
	var o lsOptions
	cmd := &cobra.Command{
		Use:   "ls [prefix]",
		Short: "Show what is directly under a prefix, with the number of keys and their size",
		Long: `Show what is directly under a prefix: keys, and longer prefixes up to the next delimiter. Such a prefix ends with the delimiter and
stands for all keys under it.

Each line has the number of keys, the bytes of these keys with their values, and the key or prefix. A table and -w json also have the
revision of the latest change. Users see and count only the keys that they may read.

Without a prefix, ls starts after the first delimiter if all keys begin with it.`,
		Example: `  ls
  ls /registry/ --depth=2
  ls /registry/pods/ --names-only
  ls users: --delimiter=: -w json --text`,
	}
	flags := cmd.Flags()
	flags.StringVar(&o.delimiter, "delimiter", "/", "the text that divides keys into levels; \"\" shows every key")
	flags.IntVar(&o.depth, "depth", 1, "how many levels to show")
	flags.BoolVar(&o.namesOnly, "names-only", false, "skip counting, which is slow with many keys")
	flags.Int64Var(&o.rev, "rev", 0, "show the keys as of this revision (0 means the latest)")
	connect.AddConsistencyFlag(cmd, &o.consistency)
	cmd.Args = cmdline.Args(cobra.MaximumNArgs(1), "ls needs one prefix or none, and got %d arguments")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case o.depth < 1:
			return cmdline.BadArguments("--depth must be 1 or more")
		case o.rev < 0:
			return cmdline.BadArguments("--rev must be 0 or more")
		case o.consistency != "l" && o.consistency != "s":
			return cmdline.BadArguments("--consistency must be l or s")
		}
		return f.Browse(cmd, func(ctx context.Context, client holdfastpb.BrowseClient, p *output.Printer) (err error) {
			l := &lister{o: o, p: p, client: client, progress: terminal.StartProgress(cmd, "counting keys")}
			defer l.progress.End()
			prefix := []byte(nil)
			if len(args) == 1 {
				prefix = []byte(args[0])
			} else if prefix, err = l.root(ctx); err != nil {
				return err
			}
			if err := l.printLevel(ctx, prefix, o.depth); err != nil {
				return err
			}
			l.progress.End()
			p.EndList("key", o.namesOnly)
			return p.Err
		})
	})
	return cmd
}

// lister shows levels of the tree of keys.
type lister struct {
	o        lsOptions
	p        *output.Printer
	client   holdfastpb.BrowseClient
	progress *terminal.Progress
}

func (l *lister) request(prefix []byte) *holdfastpb.LevelRequest {
	return &holdfastpb.LevelRequest{Prefix: prefix, Delimiter: []byte(l.o.delimiter), Limit: lsPage, Figures: !l.o.namesOnly,
		Revision: l.o.rev, Serializable: l.o.consistency == "s"}
}

// root returns the prefix at which ls starts by default: the delimiter if all
// keys begin with it, and nil otherwise.
func (l *lister) root(ctx context.Context) ([]byte, error) {
	r := l.request(nil)
	r.Limit, r.Figures = 1, false
	names, more, err := l.page(ctx, r)
	if err != nil || more || len(names) != 1 || !names[0].Below || string(names[0].Name) != l.o.delimiter {
		return nil, err
	}
	return names[0].Name, nil
}

// printLevel prints the names directly under prefix. A prefix is followed by its own names, down to depth levels.
func (l *lister) printLevel(ctx context.Context, prefix []byte, depth int) error {
	r := l.request(prefix)
	for {
		names, more, err := l.page(ctx, r)
		if err != nil {
			return err
		}
		keys := listEntries(names)
		for i := range keys {
			keys[i].Key = slices.Concat(prefix, keys[i].Key)
		}
		l.progress.End()
		// Print up to and including the next entry that is a prefix (Below), then
		// descend into it.
		for len(keys) > 0 {
			n := len(keys)
			if depth > 1 {
				n = slices.IndexFunc(keys, func(k output.ListEntry) bool { return k.Below }) + 1
				n = cmp.Or(n, len(keys))
			}
			if l.p.List("NAME", keys[:n], l.o.namesOnly); l.p.Err != nil {
				return l.p.Err
			}
			if last := keys[n-1]; depth > 1 && last.Below {
				if err := l.printLevel(ctx, last.Key, depth-1); err != nil {
					return err
				}
			}
			keys = keys[n:]
		}
		if !more {
			return nil
		}
		r.After = names[len(names)-1].Name
	}
}

// page returns one page of the keys and prefixes directly under r.Prefix, and
// whether more follow. The stream's first response lists them, and later ones
// update their counts and sizes.
func (l *lister) page(ctx context.Context, r *holdfastpb.LevelRequest) (names []*holdfastpb.Name, more bool, err error) {
	stream, err := l.client.Level(ctx, r)
	if err != nil {
		return nil, false, err
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, false, err
	}
	names = first.Names
	return names, first.More, connect.ReceiveAll(stream, nil, func(next *holdfastpb.LevelResponse) error {
		for _, n := range next.Names {
			if i, found := slices.BinarySearchFunc(names, n, func(a, b *holdfastpb.Name) int { return bytes.Compare(a.Name, b.Name) }); found {
				names[i] = n
			}
		}
		if last := next.Names[len(next.Names)-1]; !last.Exact {
			l.progress.Set("counting keys: %d in %s%s", last.Keys, r.Prefix, last.Name)
		}
		return nil
	})
}
