package keyspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/keyfile"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/shell"
)

// ExportCommand returns the command export.
func ExportCommand(f *connect.Program) *cobra.Command {
	var leased bool
	var rev int64
	cmd := &cobra.Command{
		Use:   "export <prefix>",
		Short: "Print the keys of a prefix as a file that you can edit and load",
		Long: `Print the keys with a prefix, all at one revision, as YAML or with -w json as JSON. "load" reads both. Values that are not text
are written as base64. Keys with a lease are left out, because they would not expire after a load. The limit is 64 MiB.`,
		Example: `  export /app/ > app.yaml`,
	}
	cmd.Flags().BoolVar(&leased, "leased", false, "include keys with a lease, without the lease")
	cmd.Flags().Int64Var(&rev, "rev", 0, "`revision` to read (0 means the latest)")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 || !keyfile.IsText(args[0]) || rev < 0 {
			return cmdline.BadArguments(`export needs one prefix that is text, or "" for all keys; --rev must not be negative`)
		}
		c, err := f.Connector(cmd)
		if err != nil {
			return err
		}
		format := f.Globals.WriteOut
		if format != output.Simple && format != output.JSON && format != "yaml" {
			return cmdline.BadArguments("--write-out is %q, but export supports yaml and json", format)
		}
		return c.WithClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
			file, skipped, size := keyfile.File{Prefix: args[0], Values: map[string]string{}}, 0, 0
			tooLarge := errors.New("the file would be larger than 64 MiB: export longer prefixes, or take a backup")
			file.Revision, err = eachKey(ctx, c, client, file.Prefix, rev, func(kv *mvccpb.KeyValue) error {
				if kv.Lease != 0 && !leased {
					skipped++
				} else if size += len(kv.Key) + len(kv.Value); size > keyfile.MaxBytes {
					return tooLarge
				} else {
					file.Values[string(kv.Key)] = string(kv.Value)
				}
				return nil
			})
			if err != nil {
				return err
			}
			text, err := file.Encode(format == output.JSON)
			if err != nil {
				return err
			} else if len(text) > keyfile.MaxBytes {
				return tooLarge
			}
			if skipped > 0 {
				cmdline.Warn(cmd, "left out %s with a lease; --leased includes such keys.", shell.Count(skipped, "key"))
			}
			_, err = terminal.SafeStdout(cmd).Write(text)
			return err
		})
	})
	return cmd
}

// eachKey visits the keys with a prefix at one revision, and returns that revision. 0 selects the latest.
func eachKey(ctx context.Context, c *connect.Connector, client *clientv3.Client, prefix string, revision int64, visit func(*mvccpb.KeyValue) error) (int64, error) {
	key, options, _ := connect.KeyRange([]string{prefix}, true, false)
	op := clientv3.OpGet(key, options...)
	keys := connect.Pager{Client: client, Key: op.KeyBytes(), End: op.RangeBytes(), Revision: revision, Limit: 256}
	for {
		request, cancel := context.WithTimeout(ctx, c.Timeout)
		kv, err := keys.Peek(request)
		if cancel(); err != nil || kv == nil {
			return keys.Revision, err
		}
		if err := visit(kv); err != nil {
			return 0, err
		}
		keys.Skip()
	}
}

// LoadCommand returns the command load.
func LoadCommand(f *connect.Program) *cobra.Command {
	var dryRun, prune bool
	cmd := &cobra.Command{
		Use:   "load <file>",
		Short: "Write the keys of a file that export has printed",
		Long: `Write the keys of a file that "export" has printed; - is the standard input. Only keys that differ are written, and they keep
their leases. Up to 128 small changes are one transaction. A key that somebody changes meanwhile stays as it is, and the
command fails. It can be run again.

load also reads the output of "etcdctl get -w json" and "consul kv export". It leaves out their keys with a lease, and
refuses --delete, because these files do not name their prefix.`,
		Example: `  load app.yaml --dry-run
  load app.yaml --delete
  load consul.json`,
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the differences, and change nothing")
	cmd.Flags().BoolVar(&prune, "delete", false, "also delete the keys with the file's prefix that it lacks, except those with a lease")
	cmdline.AddYesFlag(cmd)
	cmd.Args = cmdline.Args(cobra.ExactArgs(1), "load needs one file, and got %d arguments")
	cmd.RunE = cmdline.PathAction(func(cmd *cobra.Command, args []string) error {
		c, err := f.Connector(cmd)
		if err != nil {
			return err
		}
		if err := output.CheckSimpleOrJSON(f.Globals.WriteOut); err != nil && cmd.Flags().Changed("write-out") {
			return err
		}
		keyfile.LimitMemory()
		file, err := readKeyFile(cmd, args[0])
		if err != nil {
			failure := &cmdline.Error{Code: cmdline.ExitBadInput, Err: fmt.Errorf("%s: %w", args[0], err)}
			// A file of another format can cause almost any error of the parsers.
			if _, unreadable := errors.AsType[*fs.PathError](err); !unreadable {
				failure.Hint = keyfile.Formats
			}
			return failure
		}
		if prune && file.Foreign {
			return cmdline.BadArguments(`--delete needs a file of "holdfast export": those of etcdctl and Consul do not name their prefix`)
		}
		for _, warning := range file.Warnings {
			cmdline.Warn(cmd, "%s", warning)
		}
		return c.WithClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
			plan, err := planLoad(ctx, c, client, file, prune)
			if err != nil {
				return err
			}
			if dryRun {
				return plan.print(cmd)
			}
			if plan.deleted > 0 {
				if err := errors.Join(f.AnnounceContext(cmd), cmdline.Confirm(cmd, fmt.Sprintf("This deletes %s. Continue?", shell.Count(plan.deleted, "key")))); err != nil {
					return err
				}
			}
			return plan.write(ctx, cmd, c, keyWriter{client: client, timeout: c.Timeout})
		})
	})
	return cmd
}

func readKeyFile(cmd *cobra.Command, path string) (_ *keyfile.File, err error) {
	var text []byte
	if path == "-" {
		text, err = keyfile.ReadAllText(cmd.InOrStdin(), keyfile.MaxBytes)
	} else {
		text, err = keyfile.ReadText(path, keyfile.MaxBytes)
	}
	if err != nil {
		return nil, err
	}
	return keyfile.Parse(text)
}

// loadPlan has the writes that make a prefix equal to a file.
type loadPlan struct {
	writes                          []keyWrite        // in the order of their keys
	before                          map[string][]byte // the values that they replace
	created, changed, deleted, kept int               // kept are not in the file, and stay
}

// planLoad compares the keys under the file's prefix with the file, and returns
// the writes that make them equal. With prune, keys that the file lacks are
// deleted unless they have a lease. It uses up file.Values.
func planLoad(ctx context.Context, c *connect.Connector, client *clientv3.Client, file *keyfile.File, prune bool) (*loadPlan, error) {
	p, missing := &loadPlan{before: map[string][]byte{}}, file.Values
	_, err := eachKey(ctx, c, client, file.Prefix, 0, func(kv *mvccpb.KeyValue) error {
		w := keyWrite{key: string(kv.Key), modRevision: kv.ModRevision}
		value, listed := missing[w.key]
		delete(missing, w.key)
		switch {
		case listed && value == string(kv.Value):
			return nil
		case listed:
			w.to, p.before[w.key] = &mvccpb.KeyValue{Value: []byte(value), Lease: kv.Lease}, kv.Value
			p.changed++
		case prune && kv.Lease == 0:
			p.deleted++
		default:
			p.kept++
			return nil
		}
		p.writes = append(p.writes, w)
		return nil
	})
	p.writes = slices.Grow(p.writes, len(missing))
	for key, value := range missing {
		p.writes = append(p.writes, keyWrite{key: key, to: &mvccpb.KeyValue{Value: []byte(value)}})
	}
	p.created = len(missing)
	slices.SortFunc(p.writes, func(a, b keyWrite) int { return strings.Compare(a.key, b.key) })
	return p, err
}

// print shows each change with the lines of the value that differ.
func (p *loadPlan) print(cmd *cobra.Command) error {
	s := &terminal.Writer{Out: cmd.OutOrStdout()}
	changes := []output.Object{}
	for _, w := range p.writes {
		verb := "change"
		if w.to == nil {
			verb = "delete"
		} else if w.modRevision == 0 {
			verb = "create"
		}
		if output.WantsJSON(cmd) {
			changes = append(changes, output.Object{"change": verb, "key": []byte(w.key)})
			continue
		}
		s.Printf("%s %s\n", verb, shell.Text(w.key))
		old, now := slices.Collect(strings.Lines(string(p.before[w.key]))), slices.Collect(strings.Lines(string(w.to.GetValue())))
		for len(old) > 0 && len(now) > 0 && old[0] == now[0] {
			old, now = old[1:], now[1:]
		}
		for len(old) > 0 && len(now) > 0 && old[len(old)-1] == now[len(now)-1] {
			old, now = old[:len(old)-1], now[:len(now)-1]
		}
		for _, line := range old {
			s.Printf("  - %q\n", line)
		}
		for _, line := range now {
			s.Printf("  + %q\n", line)
		}
	}
	if s.Err != nil {
		return s.Err
	}
	result := p.counts()
	result["changes"] = changes
	return output.Result(cmd, result, "A load would create %s, change %d and delete %d.%s\n",
		terminal.Count(cmd, p.created, "key"), p.changed, p.deleted, p.describeKept(cmd))
}

func (p *loadPlan) counts() output.Object {
	return output.Object{"created": p.created, "changed": p.changed, "deleted": p.deleted, "kept": p.kept}
}

func (p *loadPlan) describeKept(cmd *cobra.Command) string {
	if p.kept == 0 {
		return ""
	}
	return fmt.Sprintf(terminal.Wording(cmd, " Keys that are not in the file and stay: %d.", " %d keys that are not in the file stay."), p.kept)
}

// write applies the plan in transactions, and prints the result. After a
// failure or a conflict, the error says how many changes were made.
func (p *loadPlan) write(ctx context.Context, cmd *cobra.Command, c *connect.Connector, w keyWriter) (err error) {
	for _, one := range p.writes {
		if err = w.add(ctx, one, defaultMaxTxnOps); err != nil {
			break
		}
	}
	if err == nil {
		err = w.flush(ctx)
	}
	if err == nil && w.conflicts == 0 {
		return output.Result(cmd, p.counts(), "Created %s, changed %d and deleted %d.%s\n",
			terminal.Count(cmd, p.created, "key"), p.changed, p.deleted, p.describeKept(cmd))
	}
	hint := fmt.Sprintf("%d of %d changes were made", w.written, len(p.writes))
	if w.unknown > 0 {
		hint += fmt.Sprintf(", and %d more may have been", w.unknown)
	}
	if done := w.written + w.conflicts; err != nil {
		hint += fmt.Sprintf("; the load stopped at the key %q", p.writes[min(done, len(p.writes)-1)].key)
	} else {
		err = fmt.Errorf("somebody else changed %s meanwhile, which the load did not overwrite", shell.Count(w.conflicts, "key"))
	}
	hint += ". With --dry-run the command shows the rest, and it can be run again.\n" + c.Hint(err, c.Spec.Endpoints, c.Timeout)
	return &cmdline.Error{Code: cmdline.ExitFailed, Err: connect.PlainError(ctx, err), Hint: strings.TrimSpace(hint)}
}
