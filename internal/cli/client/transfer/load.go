package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/bulk"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/keydir"
	"holdfast/internal/cli/keyfile"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/plans"
)

type loadFlags struct {
	plans.Flags
	prune          bool
	includeIgnored bool
	emptyValues    bool
	undo           []string
}

// loadForm says where a load takes its values from.
type loadForm int

const (
	fromFile loadForm = iota
	fromFolder
	fromHistory // --undo
)

// LoadCommand returns the command load.
func LoadCommand(f *connect.Program) *cobra.Command {
	var o loadFlags
	cmd := &cobra.Command{
		Use:   "load {<file> | <folder> <prefix> | --undo=<revisions> <prefix>}",
		Short: "Write the keys of a file or a folder, or undo such a load",
		Long: `Write the keys of a file or a folder. Only keys that differ are written. A load prints the command that
undoes it, which works as long as the cluster or its archive has that history. If somebody changes its keys before it
has written any, it reads them and plans again.

Each file of a folder is one key: the prefix, which ends in /, and the file's path. Its value is the file, byte for
byte, and it has no lease. Names that begin with .git are skipped, also by --delete. A symbolic link must lead to
something that is loaded too. Files that git ignores, editors' swap files and pointers of Git LFS are refused. Up to
4,096 changes and 1 MiB are one transaction. A larger load takes steps, and stops at the first that fails.

A single file is one that "export" has printed, or the output of "etcdctl get -w json" or "consul kv export"; - is the
standard input. It may be compressed with gzip or zstd. Of the last two, load leaves out the keys with a lease, and
refuses --delete, because they do not name their prefix. Stored keys keep their leases. With --if-plan, a file takes the
same transactions as a folder. Otherwise it is written in small steps; if somebody changes keys meanwhile, the rest is
written and the command fails.

--dry-run shows the changes and names their plan. With --if-plan, the command makes exactly those changes. If they would
be others, it shows them, changes nothing and exits with 75. If nothing is left to change, it exits with 0, so that it
can be repeated; a dry run does not. The plan without changes is named none.`,
		Example: `  load config/ /config/pay/ --delete --dry-run
  load config/ /config/pay/ --delete --if-plan=9c41e07b52d3a8f6
  load config/ /config/pay/ --delete --dry-run --if-plan=none
  load --undo=4712 /config/pay/ --if-plan=51d0b7a3e9c24f18
  load app.yaml --delete
  load consul.json`,
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.prune, "delete", false,
		"also delete the keys with the prefix that the file or folder lacks, except those with a lease or of a lock")
	flags.BoolVar(&o.includeIgnored, "include-ignored", false,
		"also load the files of a folder that git ignores, and editors' swap files")
	flags.BoolVar(&o.emptyValues, "empty-values", false,
		"confirm that all values of a dump are empty, and that --keys-only has not left them out")
	flags.StringArrayVar(&o.undo, "undo", nil, "take back the load that has written these `revisions`, as in 100-102,105")
	o.AddTo(cmd)
	cmd.RunE = cmdline.PathAction(func(cmd *cobra.Command, args []string) error {
		form, err := o.check(cmd, args)
		if err != nil {
			return err
		}
		c, err := f.Connector(cmd)
		if err != nil {
			return err
		}
		if err := output.CheckSimpleOrJSON(f.Globals.WriteOut); err != nil && cmd.Flags().Changed("write-out") {
			return err
		}
		keyfile.LimitMemory()
		l := &loading{loadFlags: o, form: form, args: args, cmd: cmd, program: f, connector: c}
		if l.source, err = l.readSource(); err != nil {
			return err
		}
		// The members decide what is too large. An undo writes values that they have taken before.
		c.Spec.MaxCallSendMsgSize = cmp.Or(c.Spec.MaxCallSendMsgSize, math.MaxInt32)
		return c.WithClient(cmd, func(ctx context.Context, client *clientv3.Client) error { return l.run(ctx, client) })
	})
	return cmd
}

// check checks the flags and arguments, and returns the form that they select.
func (o *loadFlags) check(cmd *cobra.Command, args []string) (loadForm, error) {
	refuse := func(format string, args ...any) (loadForm, error) { return 0, cmdline.BadArguments(format, args...) }
	if err := o.Check(cmd); err != nil {
		return 0, err
	}
	switch {
	case o.undo != nil && (len(args) != 1 || o.prune):
		return refuse("load --undo needs one prefix, and takes no --delete")
	case o.includeIgnored && len(args) != 2:
		return refuse("--include-ignored is only for a folder and a prefix")
	case o.emptyValues && (len(args) != 1 || o.undo != nil):
		return refuse("--empty-values is only for a single file")
	case o.undo != nil:
		return fromHistory, nil
	case len(args) == 2:
		return fromFolder, checkFolderPrefix(args[1])
	case len(args) != 1:
		return refuse("load needs one file, or a folder and a prefix, and got %d arguments", len(args))
	}
	if info, err := os.Stat(args[0]); err == nil && info.IsDir() && args[0] != "-" {
		return refuse("%q is a folder, so load also needs the prefix of its keys, such as /config/", args[0])
	}
	return fromFile, nil
}

// checkFolderPrefix refuses a prefix that also covers its siblings, as /pay covers /payroll/.
func checkFolderPrefix(prefix string) error {
	if !strings.HasSuffix(prefix, "/") || !keyfile.IsText(prefix) {
		return cmdline.BadArguments("the prefix of a folder is %q, but must be a text that ends in /", prefix)
	}
	return nil
}

// readSource reads all local input, so that a fault in it is found before anything is sent.
func (l *loading) readSource() (planner, error) {
	switch l.form {
	case fromFolder:
		return l.readFolder(l.args[0], l.args[1])
	case fromFile:
		return l.readFile(l.args[0])
	}
	revisions, err := bulk.ParseRevisions("undo", l.undo)
	if err == nil && revisions[0].First < 2 {
		err = cmdline.BadArguments("--undo has the revision 1, but that is the empty store")
	}
	return &undoneLoad{prefix: l.args[0], revisions: revisions}, err
}

func (l *loading) readFolder(path, prefix string) (planner, error) {
	tree, err := keydir.ReadTree(path, prefix, l.includeIgnored)
	if err == nil && l.prune && len(tree.Values) == 0 { // such as a checkout that has failed
		err = errors.New("it has no files, so --delete would delete all keys with the prefix")
	}
	if err != nil {
		failure := &cmdline.Error{Code: cmdline.ExitBadInput, Err: fmt.Errorf("%s: %w", path, err)}
		if errors.Is(err, keydir.ErrNotMeant) {
			failure.Hint = "Nothing was changed. Move such files out of the folder, " +
				"or add --include-ignored to load all of it."
		}
		return nil, failure
	}
	wanted := newWantedKeys(prefix, tree.Values, l.prune)
	wanted.tree = tree
	return wanted, nil
}

func (l *loading) readFile(path string) (planner, error) {
	file, err := readKeyFile(l.cmd.InOrStdin(), path)
	if err != nil {
		failure := &cmdline.Error{Code: cmdline.ExitBadInput, Err: fmt.Errorf("%s: %w", path, err)}
		if errors.Is(err, keyfile.ErrCutShort) {
			failure.Hint = "Nothing was changed. Export it again, or add that line if you have removed it."
		} else if _, unreadable := errors.AsType[*fs.PathError](err); !unreadable {
			failure.Hint = keyfile.Formats // a file of another format can cause almost any error of the parsers
		}
		return nil, failure
	}
	if l.prune && file.Foreign {
		return nil, cmdline.BadArguments(
			`--delete needs a file of "holdfast export": those of etcdctl and Consul do not name their prefix`)
	}
	if file.MayBeKeysOnly && !l.emptyValues {
		return nil, &cmdline.Error{Code: cmdline.ExitBadInput,
			Err: fmt.Errorf("%s: it has no values, like a file that was written with --keys-only", path),
			Hint: "Nothing was changed. Write it again without --keys-only. " +
				"If all values are empty, add --empty-values."}
	}
	for _, warning := range file.Warnings {
		cmdline.Warn(l.cmd, "%s", warning)
	}
	return &wantedKeys{prefix: file.Prefix, entries: sortedByKey(file.Entries), prune: l.prune}, nil
}

func readKeyFile(stdin io.Reader, path string) (*keyfile.File, error) {
	if path == "-" {
		return keyfile.Read(stdin)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return keyfile.Read(file)
}

// words returns the user's command for the plan of this name, without --dry-run.
func (l *loading) words(plan string) []string {
	var undo, flags []string
	for _, revisions := range l.undo {
		undo = append(undo, "--undo="+revisions)
	}
	if l.prune {
		flags = append(flags, "--delete")
	}
	if l.includeIgnored {
		flags = append(flags, "--include-ignored")
	}
	if l.emptyValues {
		flags = append(flags, "--empty-values")
	}
	return loadWords(undo, l.args, append(flags, "--if-plan="+plan)...)
}

// loadWords returns the words of a load, with flags before and after its arguments.
func loadWords(first, args []string, last ...string) []string {
	return plans.Words(append([]string{"load"}, first...), args, last...)
}
