package admin

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"holdfast/internal/cli/client"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/decompress"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/timetext"
)

// backupFile is a backup in JSON. A full one has the whole state, an incremental one the changes after revision Since.
type backupFile struct {
	Name      string    `json:"name"`
	Full      bool      `json:"full"`
	Since     int64     `json:"since,omitempty"`
	Revision  int64     `json:"revision"`
	Compacted int64     `json:"compacted"`
	Time      time.Time `json:"time"`
	Size      int64     `json:"size"`
	Cluster   string    `json:"cluster"`
	Problem   string    `json:"problem,omitempty"`
	// Encrypted files have these. Each of Keys opens the file.
	Encrypted bool             `json:"encrypted,omitempty"`
	Keys      []crypt.MasterID `json:"keys,omitempty"`
}

func (t *tool) backupListCommand() *cobra.Command {
	var flags client.KeyFlags
	c := &cobra.Command{
		Use:   "list <directory>",
		Short: "List the backups in a directory, and what can be restored",
		RunE: onePath("backup list needs one directory", func(cmd *cobra.Command, path string) error {
			chains, err := listBackups(path)
			if err != nil {
				return err
			}
			keys, err := flags.Open()
			if err != nil {
				return err
			}
			defer keys.Ring.Close()
			for _, chain := range chains {
				for i := range chain {
					if f := &chain[i]; f.Problem == nil && keys.Ring != nil { // a list needs no key, but checks one that is given
						f.Problem = f.Unlock(cmd.Context(), keys.Ring)
					}
				}
			}
			return t.showBackups(cmd, path, chains)
		}),
	}
	flags.Flags.AddTo(c.Flags())
	return c
}

// listBackups returns the backups in a directory as chains: a full backup and the incremental ones that continue it. If
// path is a file, the error names the right command.
func listBackups(path string) ([]backup.Chain, error) {
	if info, err := os.Stat(path); err != nil || info.IsDir() {
		return backup.List(vfs.Default, path)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	r, err := decompress.NewReader(file, path)
	if err != nil {
		return nil, fmt.Errorf("%s is a file, but must be a directory of backups: %w", path, err)
	}
	r.Close()
	return nil, fmt.Errorf("%s is a file, but must be a directory of backups: specify the directory that holds it; \"snapshot status\" and \"snapshot restore\" read snapshots", path)
}

func (t *tool) backupVerifyCommand() *cobra.Command {
	var flags client.KeyFlags
	c := &cobra.Command{
		Use:   "verify <directory>",
		Short: "Read all backups in a directory and check that they are intact",
		RunE: onePath("backup verify needs one directory", func(cmd *cobra.Command, path string) error {
			chains, err := listBackups(path)
			if err != nil {
				return err
			}
			keys, err := flags.Open()
			if err != nil {
				return err
			}
			defer keys.Ring.Close()
			progress := client.NewProgress(cmd.ErrOrStderr())
			defer progress.End()
			for _, chain := range chains {
				for i := range chain {
					f := &chain[i]
					if f.Problem == nil {
						f.Problem = f.Unlock(cmd.Context(), keys.Ring)
					}
					if f.Problem != nil {
						continue
					}
					var read int64
					f.Problem = f.EachRecord(vfs.Default, path, func(key, value []byte) error {
						read += int64(len(key) + len(value))
						progress.Set("%s: %s of records read", f.Name, shell.Size(read))
						return cmd.Context().Err()
					})
					if err := cmd.Context().Err(); err != nil {
						return err
					}
					if f.Problem == nil && !f.Encrypted && keys.RefusesPlain() {
						f.Problem = backup.ErrUnencrypted
					}
				}
			}
			progress.End()
			if err := t.showBackups(cmd, path, chains); err != nil {
				return err
			}
			if len(chains) == 0 {
				return fmt.Errorf("nothing can be restored from %s", path)
			}
			if n := backup.FirstMissing(chains); n > 0 {
				return fmt.Errorf("the backup with the number %d is missing in %s", n, path)
			}
			return nil
		}),
	}
	flags.AddTo(c.Flags())
	return c
}

// showBackups lists the backups in dir. It fails if one is unusable, or follows an unusable one in its chain.
func (t *tool) showBackups(cmd *cobra.Command, dir string, chains []backup.Chain) error {
	form, err := t.outputFormat(cmd)
	if err != nil {
		return err
	}
	files := []backupFile{}
	var rows [][]string
	var problems []string
	bad, locked := 0, 0
	for i, chain := range chains {
		broken, aside := false, false
		for _, f := range chain {
			// What another program has compressed does not make a run fail as long as there are newer backups.
			aside = aside || i < len(chains)-1 && errors.Is(f.Problem, decompress.ErrFormat)
			b := backupFile{f.Name, f.IsFull(), int64(f.Since), int64(f.Revision), int64(f.Compacted), f.Time, f.Size, f.Cluster.String(), "", f.Encrypted, f.Masters()}
			state := "ok"
			if f.Encrypted {
				state = "ok, encrypted"
			}
			if f.Problem != nil {
				b.Problem = f.Problem.Error()
			} else if broken {
				b.Problem = backup.ErrUnlinked.Error()
			}
			switch {
			case crypt.IsKeyProblem(f.Problem), errors.Is(f.Problem, backup.ErrUnencrypted):
				locked, state = locked+1, "NOT ENCRYPTED"
				if f.Encrypted {
					state = "NO KEY"
				}
				if f.IsFull() { // its changes have the same keys
					problems = append(problems, f.Name+": "+b.Problem)
				}
			case b.Problem != "" && aside:
				broken, state = true, "PACKED"
				problems = append(problems, f.Name+": "+b.Problem)
			case b.Problem != "":
				bad, broken, state = bad+1, true, "NOT USABLE"
				if errors.Is(f.Problem, backup.ErrNewer) {
					state = "NEWER"
				}
				problems = append(problems, f.Name+": "+strings.TrimPrefix(b.Problem, "read "+f.Name+": "))
			}
			files = append(files, b)
			rows = append(rows, []string{f.Name, timetext.Format(f.Time), revisionRange(&f.Header), shell.Size(f.Size), state})
		}
	}
	switch {
	case form == "json":
		err = writeJSON(cmd.OutOrStdout(), files)
	case form == "fields":
		for _, f := range files {
			if _, err = fmt.Fprintf(cmd.OutOrStdout(), "\"Name\" : %q\n\"Full\" : %v\n\"Since\" : %d\n\"Revision\" : %d\n\"Compacted\" : %d\n\"Time\" : %q\n\"Size\" : %d\n\"Cluster\" : %q\n\"Problem\" : %q\n\n",
				f.Name, f.Full, f.Since, f.Revision, f.Compacted, f.Time.Format(time.RFC3339Nano), f.Size, f.Cluster, f.Problem); err != nil {
				break
			}
		}
	case len(rows) == 0:
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "There are no backups in %s.\n", dir)
	default:
		err = client.Table(cmd, []string{"file", "taken", "revisions", "size", "state"}, rows)
		for _, problem := range problems {
			_, printErr := fmt.Fprintln(cmd.OutOrStdout(), problem)
			err = errors.Join(err, printErr)
		}
	}
	switch {
	case err == nil && bad == 0 && locked > 0:
		err = fmt.Errorf("%d of %d files cannot be restored with the given keys", locked, len(files))
	case err != nil || bad == 0:
	case files[len(files)-1].Problem == "":
		err = fmt.Errorf("%d of %d files cannot be restored; the last backup does not need them", bad, len(files))
	default:
		err = fmt.Errorf("%d of %d files cannot be restored; run \"%s\" now: the next backup begins a new chain by itself only if the last file is among them",
			bad, len(files), shell.Command("holdfast", "backup", "--full", dir))
	}
	return err
}

// revisionRange describes the revisions in a backup.
func revisionRange(h *backup.Header) string {
	switch h.Revision {
	case h.Since:
		return fmt.Sprintf("still %d", h.Revision)
	case h.Since + 1:
		return fmt.Sprint(h.Revision)
	}
	if h.IsFull() {
		return fmt.Sprintf("all up to %d", h.Revision)
	}
	return fmt.Sprintf("%d to %d", h.Since+1, h.Revision)
}
