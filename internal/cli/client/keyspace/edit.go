package keyspace

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/bulk"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/keyfile"
	"holdfast/internal/cli/output"
	"holdfast/internal/lib/lazy"
)

// EditCommand returns the command edit.
func EditCommand(f *connect.Program) *cobra.Command {
	return &cobra.Command{
		Use:   "edit <key>",
		Short: "Edit the value of a key in your editor",
		Long: `Edit the value of a key with the program in VISUAL or EDITOR, or with vi. The value is saved only if nobody has changed
the key meanwhile. The key keeps its lease. A final line break that the editor adds is left out.`,
		Args: cmdline.Args(cobra.ExactArgs(1), "edit needs one key, and got %d arguments"),
		RunE: f.Action(func(cmd *cobra.Command, args []string, c *connect.Connector) error {
			if err := output.CheckSimpleOrJSON(f.Globals.WriteOut); err != nil && cmd.Flags().Changed("write-out") {
				return err
			}
			return editKey(c, cmd, args[0])
		}),
	}
}

// fileExtension matches the end of a key from which an editor learns the syntax.
var fileExtension = lazy.Regexp(`\.[a-z]{1,8}$`)

// editKey edits a key in a temporary file. If the text cannot be saved, the file stays.
func editKey(c *connect.Connector, cmd *cobra.Command, key string) error {
	r, err := c.Fetch(func(ctx context.Context, client *clientv3.Client) (*clientv3.GetResponse, error) {
		return client.Get(ctx, key)
	})
	if err != nil {
		return err
	}
	stored := &mvccpb.KeyValue{}
	if len(r.Kvs) > 0 {
		stored = r.Kvs[0]
	}
	if !keyfile.IsText(string(stored.Value)) {
		return errors.New(`the value is binary, and an editor would damage it: use "holdfast put"`)
	}
	file, err := os.CreateTemp("", "holdfast-edit-*"+fileExtension().FindString(path.Base(key)))
	if err != nil {
		return err
	}
	_, err = file.Write(stored.Value)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	value, err := runEditor(cmd, file.Name(), stored.Value)
	message := "The value is unchanged."
	if err == nil && !bytes.Equal(value, stored.Value) {
		message, err = "OK", c.Request(func(ctx context.Context, client *clientv3.Client) error {
			w := bulk.Writer{Client: client}
			edited := &bulk.Write{Key: key, ModRevision: stored.ModRevision, Value: string(value), Lease: stored.Lease}
			err := w.Commit(ctx, []*bulk.Write{edited})
			if err == nil && w.Conflicts > 0 {
				return errors.New("somebody has changed or deleted the key meanwhile, so nothing was saved")
			}
			return err
		})
	}
	if err != nil {
		cmdline.Warn(cmd, "your text is in %s.", file.Name())
		return err
	}
	err = output.Result(cmd, output.Object{"changed": !bytes.Equal(value, stored.Value)}, "%s\n", message)
	return errors.Join(err, os.Remove(file.Name()))
}

// runEditor lets the user edit file, which holds the value before, and returns
// the new value. It keeps a byte order mark that the value had, and drops a
// final line break that the editor has added.
func runEditor(cmd *cobra.Command, file string, before []byte) ([]byte, error) {
	editor := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"), "vi")
	run := exec.Command("sh", "-c", editor+` "$1"`, "sh", file) // the variable may have arguments
	if run.Err != nil {                                         // there is no sh, as on Windows
		run = exec.Command(editor, file)
	}
	run.Stdin, run.Stdout, run.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	if output.WantsJSON(cmd) {
		run.Stdout = run.Stderr
	}
	if err := run.Run(); err != nil {
		return nil, fmt.Errorf("the editor %q failed, so nothing was saved: %w", editor, err)
	}
	value, err := keyfile.ReadText(file, keyfile.MaxBytes)
	if mark := []byte("\ufeff"); bytes.HasPrefix(before, mark) {
		value = append(mark, value...)
	}
	if line, added := bytes.CutSuffix(value, []byte("\n")); added && !bytes.HasSuffix(before, []byte("\n")) {
		value = bytes.TrimSuffix(line, []byte("\r"))
	}
	return value, err
}
