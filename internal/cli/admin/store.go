package admin

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	etcdversion "go.etcd.io/etcd/api/v3/version"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// hashStatus is the JSON output of etcdutl.
type hashStatus struct {
	Hash            uint32 `json:"hash"`
	HashRevision    int64  `json:"hashRevision"`
	CompactRevision int64  `json:"compactRevision"`
}

func (t *tool) hashCommand() *cobra.Command {
	var revision int64
	var keys crypt.Flags
	c := &cobra.Command{
		Use:   "hashkv <data directory>",
		Short: "Hash the keys of a stopped member, as the API's HashKV does",
		RunE: onePath("hashkv needs the data directory of a stopped member", func(cmd *cobra.Command, path string) error {
			var s hashStatus
			progress := terminal.StartProgress(cmd, "hashing the keys in %s", path)
			var warning string
			err := withStore(path, &keys, func(d *datadir.Dir, db *store.DB) error {
				applied, err := db.Applied()
				if err != nil {
					return err
				}
				if warning, err = describeQuarantine(d, applied); err != nil {
					return err
				}
				if revision == 0 {
					warning += describeUnapplied(d, applied)
				}
				kv, err := mvcc.Open(db, mvcc.Options{})
				if err != nil {
					return err
				}
				h, err := kv.AnswerHashKV(cmd.Context(), ident.Revision(revision))
				s = hashStatus{h.Hash, int64(h.Revision), int64(h.Compacted)}
				return err
			})
			progress.End()
			if err != nil {
				return err
			}
			fmt.Fprint(cmd.ErrOrStderr(), warning)
			return t.printFields(cmd, s, []outputField{
				{"hash", "Hash", fmt.Sprint(s.Hash), s.Hash},
				{"hash revision", "Hash revision", fmt.Sprint(s.HashRevision), s.HashRevision},
				{"compact revision", "Compact revision", fmt.Sprint(s.CompactRevision), s.CompactRevision},
			})
		}),
	}
	c.Flags().Int64Var(&revision, "rev", 0, "hash up to this revision; 0 for the latest")
	if !t.etcdutl { // etcdutl has the flag for all commands
		c.Flags().StringP("write-out", "w", "simple", "output format: fields, json, simple or table")
	}
	keys.AddTo(c.Flags())
	return c
}

// errPlaceholder refuses a store that has the revision of a member, but none of its keys.
var errPlaceholder = errors.New("an unfinished repair has deleted the keys of this member: " +
	"start it, and run \"holdfast member repair\" again")

// describeQuarantine returns a warning if the store is known to be wrong. Its hash is still that of the member's keys,
// and shows how they differ. That is not so for the placeholder of a repair, for which the error is errPlaceholder.
func describeQuarantine(d *datadir.Dir, applied store.Applied) (warning string, err error) {
	q, marked, err := d.Quarantine()
	switch {
	case err != nil:
		return fmt.Sprintf("Warning: the member may be in quarantine: %v\n", err), nil
	case !marked:
		return "", nil
	case q.AwaitsSnapshot():
		return "", errors.New("this member has no keys, because " + q.Cause)
	case q.Damaged && applied.Versions == 0:
		return "", errPlaceholder
	}
	return fmt.Sprintf("Warning: the member is in quarantine, so its keys may be wrong: %s\n", shell.Text(q.Cause)), nil
}

// describeUnapplied returns a warning if the log may have changes that the store lacks. Only the log is synced, so
// that is usual after a crash.
func describeUnapplied(d *datadir.Dir, applied store.Applied) string {
	r, err := wal.Inspect(vfs.Default, d.LogDir(), nil)
	if err == nil && r.Damage != nil { // entries may follow the damage
		err = r.Damage
	}
	switch {
	case err != nil:
		return fmt.Sprintf("Warning: the hash may lack changes after revision %d, because the log cannot be read: %v\n", applied.Revision, err)
	case r.Last.Index > applied.Position.Index:
		return fmt.Sprintf("Warning: the hash may lack changes after revision %d, because the log has entries that the store has not applied. "+
			"To apply them, start the member and stop it with SIGTERM.\n", applied.Revision)
	}
	return ""
}

// withStore opens the store of a stopped member for reading. If path is a file, the error names the
// command for snapshots.
func withStore(path string, keys *crypt.Flags, read func(*datadir.Dir, *store.DB) error) error {
	if info, statErr := os.Stat(path); statErr == nil && !info.IsDir() {
		return fmt.Errorf("%s is a file: specify the data directory of a stopped member; \"snapshot status\" inspects snapshots", path)
	}
	return withDirectory(path, keys, datadir.Options{}, func(d *datadir.Dir) (err error) {
		db, err := store.OpenReadOnly(d.Encrypting(vfs.Default), d.StoreDir(), store.Options{})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, db.Close(false)) }()
		return read(d, db)
	})
}

func (t *tool) migrateCommand() *cobra.Command {
	var dir, target string
	var keys crypt.Flags
	c := &cobra.Command{
		Use:   "migrate --data-dir {directory} --target-version {version}",
		Short: "Do nothing: a Holdfast data directory needs no migration between etcd's versions",
		Long: "etcd's data directories have a schema for each version, and migrate changes it. A Holdfast directory has one format, which " +
			"every version since the first reads, so there is nothing to migrate; to go to etcd, restore a snapshot there.",
		RunE: cmdline.PathAction(func(cmd *cobra.Command, args []string) error {
			if dir == "" || target == "" {
				return cmdline.BadArguments("migrate needs --data-dir and --target-version")
			}
			return withStore(dir, &keys, func(*datadir.Dir, *store.DB) error {
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s needs no migration: Holdfast's format does not depend on etcd's version %s. "+
					"To run etcd on this data, save a snapshot of the running member and restore it with etcd's etcdutl.\n", dir, target)
				return err
			})
		}),
	}
	c.Flags().StringVar(&dir, "data-dir", "", "the data directory")
	c.Flags().StringVar(&target, "target-version", "", "the version of etcd, as in 3.6")
	c.Flags().Bool("force", false, "accepted for compatibility; has no effect because nothing is changed")
	keys.AddTo(c.Flags())
	_ = c.MarkFlagDirname("data-dir")
	return c
}

func (t *tool) defragCommand() *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   "defrag --data-dir {directory}",
		Short: "Do nothing: a Holdfast store needs no defragmentation",
		RunE: cmdline.PathAction(func(cmd *cobra.Command, args []string) error {
			if dir == "" {
				return cmdline.BadArguments("defrag needs --data-dir")
			}
			files, err := datadir.Locate(vfs.Default, dir, false)
			if err == nil {
				_, err = os.Stat(filepath.Join(files, "FORMAT"))
			}
			if err != nil {
				return fmt.Errorf("%s is not a Holdfast data directory: %w", dir, err)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s needs no defragmentation: Holdfast frees the space of deleted data automatically.\n", dir)
			return err
		}),
	}
	c.Flags().StringVar(&dir, "data-dir", "", "the data directory of a stopped member")
	_ = c.MarkFlagDirname("data-dir")
	return c
}

func (t *tool) boltCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "bbolt",
		Short:              "Explain why there is no bbolt file to inspect",
		DisableFlagParsing: true,
		RunE: cmdline.Action(func(*cobra.Command, []string) error {
			return errors.New("there is no bbolt file: \"holdfast inspect store\" shows what a data directory holds, and " +
				"\"snapshot save\" writes a bbolt file that etcd's own tools open")
		}),
	}
}

func (t *tool) versionCommand(v connect.Version) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the versions",
		RunE: cmdline.Action(func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "etcdutl version: %s\nAPI version: %s\nholdfast version: %s\n", etcdversion.Version, v.API, v.Holdfast)
			return err
		}),
	}
}
