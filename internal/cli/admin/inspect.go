package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/shell"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// inspectCommand returns the commands that examine the log and the store of a stopped member. They
// only read, except for "inspect wal --cut", which first prints what will be lost.
func inspectCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "inspect",
		Short: "Inspect and check the files of a stopped member",
	}
	var member stoppedMember
	member.keys.AddTo(c.PersistentFlags())
	c.PersistentFlags().StringVar(&member.dataDir, "data-dir", "default.holdfast", "the data directory of the member")
	c.AddCommand(output.WithJSONFlag(walCommand(&member)), output.WithJSONFlag(storeCommand(&member)))
	return c
}

// stoppedMember has the flags that all inspections share.
type stoppedMember struct {
	dataDir string
	keys    crypt.Flags
}

// errDamaged makes the process exit with an error after the damage was printed.
var errDamaged = errors.New("damage was found")

// inspection writes its report to out, and puts the figures for --write-out=json into result.
type inspection func(cmd *cobra.Command, out io.Writer, d *datadir.Dir, result output.Object) error

// runInspection returns the RunE of a command that inspects one part, "log" or "store", of a stopped member's
// data directory. It prints errors itself, except errDamaged, which inspect has explained. Only the log can
// be inspected without an encryption key.
func runInspection(m *stoppedMember, part string, inspect inspection) func(*cobra.Command, []string) error {
	run := func(cmd *cobra.Command) error {
		if err := cmdline.NormalizeFlags(cmd); err != nil {
			return err
		}
		if records, _ := cmd.Flags().GetBool("records"); records && output.WantsJSON(cmd) {
			return cmdline.BadArguments("--records prints text only; leave out --write-out")
		}
		keys := datadir.KeyOptions{Optional: part == "log" && len(m.keys.Keys) == 0}
		return withDirectory(m.dataDir, &m.keys, datadir.Options{Keys: keys}, func(d *datadir.Dir) error {
			progress := terminal.StartProgress(cmd, "reading the %s in %s", part, m.dataDir)
			defer progress.End()
			result := output.Object{}
			err := inspect(cmd, progress.Writer(output.Prose(cmd)), d, result)
			if err != nil && !errors.Is(err, errDamaged) {
				return err
			}
			progress.End()
			if err != nil {
				result["damaged"] = true
			}
			return cmp.Or(output.ResultIfJSON(cmd, result), err)
		})
	}
	return func(cmd *cobra.Command, _ []string) error {
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		err := run(cmd)
		if err != nil && !errors.Is(err, errDamaged) {
			fmt.Fprintf(cmd.ErrOrStderr(), "holdfast: %s\n", err)
		}
		return err
	}
}

func walCommand(m *stoppedMember) *cobra.Command {
	var records, cut, yes bool
	c := &cobra.Command{
		Use:   "wal",
		Short: "Dump and check the log",
		Long: "Reads the whole log, checks every record, and says where it ends and whether it is damaged. " +
			"An encrypted log needs no key, except to be compared with the store.\n\n" +
			"With --cut it says what would be lost by cutting a damaged log at the damage, and with --yes as well it cuts.",
		Args: cobra.NoArgs,
		RunE: runInspection(m, "log", func(cmd *cobra.Command, out io.Writer, d *datadir.Dir,
			result output.Object) error {
			if cut {
				err := cutLog(out, d.LogDir(), yes, result)
				if err == nil && yes {
					cmdline.WarnOfOwner(cmd, d.LogDir())
				}
				return err
			}
			return dumpLog(out, m.dataDir, d, records, result)
		}),
	}
	c.Flags().BoolVar(&records, "records", false, "print a line for each record")
	c.Flags().BoolVar(&cut, "cut", false, "show what cutting a damaged log would lose")
	c.Flags().BoolVar(&yes, "yes", false, "with --cut: cut it")
	return c
}

// dumpLog prints a summary of the write-ahead log. It returns errDamaged if the log, the store or a marker file of the
// directory would keep the member from starting.
func dumpLog(out io.Writer, dataDir string, d *datadir.Dir, printRecords bool, result output.Object) error {
	dir := d.LogDir()
	lines := io.Writer(nil)
	if printRecords {
		lines = out
	}
	r, err := wal.Inspect(vfs.Default, dir, lines)
	if err != nil {
		return err
	}
	maps.Copy(result, output.Object{"cluster": r.Identity.Cluster.String(), "member": r.Identity.Member.String(),
		"encrypted": r.Encrypted, "startIndex": r.Start.Index, "lastIndex": r.Last.Index, "lastTerm": r.Last.Term,
		"commit": r.HardState.GetCommit(), "segments": r.Segments, "records": r.Records, "damaged": false})
	fmt.Fprintf(out, "log              %s\n", dir)
	fmt.Fprintf(out, "identity         %v\n", r.Identity)
	if r.Encrypted {
		fmt.Fprintln(out, "entries          encrypted")
	}
	fmt.Fprintf(out, "begins after     entry %d of term %d\n", r.Start.Index, r.Start.Term)
	fmt.Fprintf(out, "last entry       %d of term %d\n", r.Last.Index, r.Last.Term)
	if h := r.HardState; h != nil {
		fmt.Fprintf(out, "hard state       term %d, vote %x, commit %d\n", h.GetTerm(), h.GetVote(), h.GetCommit())
	}
	fmt.Fprintf(out, "segments         %d\n", r.Segments)
	fmt.Fprintf(out, "records          %d\n", r.Records)
	fmt.Fprintf(out, "ends in          %s at offset %d\n", r.End, r.EndOffset)
	if r.Damage != nil {
		fmt.Fprintf(out, "DAMAGED          %v\n", r.Damage)
		fmt.Fprintf(out, "behind it        %d intact records\n", r.Behind)
		fmt.Fprintf(out, adviceAskDoctor+" "+
			"\"%s\" shows what would be lost by cutting the log, which is the last resort.\n", shell.Command("holdfast", "inspect", "wal", "--cut", "--data-dir="+dataDir))
		return errDamaged
	}
	if _, err := fmt.Fprintln(out, "The log is whole."); err != nil {
		return err
	}
	err = compareWithStore(out, r, d)
	if _, markErr := d.Marks(); markErr != nil {
		fmt.Fprintf(out, "The member will not start: %v\n", markErr)
		return cmp.Or(err, errDamaged)
	}
	return err
}

// compareWithStore checks whether the log continues the store's last applied entry. An intact log may still belong to
// another store.
func compareWithStore(out io.Writer, r wal.Report, d *datadir.Dir) error {
	if needed, ok := errors.AsType[*crypt.KeyError](d.KeyError()); ok {
		_, err := fmt.Fprintf(out, "It was not compared with the store, because %v.\n", needed)
		return err
	}
	db, err := store.OpenReadOnly(d.Encrypting(vfs.Default), d.StoreDir(), store.Options{})
	if err != nil {
		fmt.Fprintf(out, "The store cannot be opened, so the log was not compared with it: %v\n", err)
		return errDamaged
	}
	defer db.Close(false)
	mismatch, err := replica.CheckStopped(d.Identity(), r, db)
	if err != nil {
		return err
	}
	if mismatch != nil {
		fmt.Fprintf(out, "It does not belong to the store: %v.\n", mismatch)
		return errDamaged
	}
	applied, err := db.Applied()
	if err != nil {
		return err
	}
	at := applied.Position
	_, err = fmt.Fprintf(out, "It continues the store, which has applied entry %d of term %d.\n", at.Index, at.Term)
	return err
}

// cutLog prints what is lost by truncating the write-ahead log at its damage. Only with yes does it truncate.
func cutLog(out io.Writer, dir string, yes bool, result output.Object) error {
	loss, err := wal.PlanCut(vfs.Default, dir)
	if err != nil {
		return err
	}
	maps.Copy(result, output.Object{"cut": yes, "lastKeptIndex": loss.LastKept.Index, "lostEntries": loss.Entries,
		"commit": loss.Committed})
	fmt.Fprint(out, loss.String())
	if !yes {
		_, err := fmt.Fprintln(out, "Nothing has been changed. To cut, run the same command with --yes.")
		return err
	}
	if err := wal.Cut(vfs.Default, dir, loss); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, "The log has been cut.")
	return err
}

func storeCommand(m *stoppedMember) *cobra.Command {
	var records, check bool
	c := &cobra.Command{
		Use:   "store",
		Short: "Dump and check the store",
		Long: "Shows which member the store belongs to, how far it has applied the log, and what it holds.\n\n" +
			"With --check every block of every file is read and its checksum compared, and the history is checked against the versions.",
		Args: cobra.NoArgs,
		RunE: runInspection(m, "store", func(cmd *cobra.Command, out io.Writer, d *datadir.Dir,
			result output.Object) error {
			fs := d.Encrypting(vfs.Default)
			if check {
				result["damaged"] = false
				if err := checkStore(cmd, out, fs, d.StoreDir()); err != nil || !records {
					return err
				}
			}
			if output.WantsJSON(cmd) {
				return summarizeStore(fs, d.StoreDir(), result)
			}
			return store.Inspect(fs, d.StoreDir(), out, store.Dump{Records: records, Describe: map[byte]store.Describer{
				store.FamilyAuth:    auth.Describe,
				store.FamilyLease:   lease.Describe,
				store.FamilyVersion: mvcc.DescribeRow,
			}})
		}),
	}
	c.Flags().BoolVar(&records, "records", false, "print a line for each record")
	c.Flags().BoolVar(&check, "check", false, "read and check everything")
	return c
}

// summarizeStore puts the identity and the totals of a store into result.
func summarizeStore(fs vfs.FS, dir string, result output.Object) error {
	db, err := store.OpenReadOnly(fs, dir, store.Options{})
	if err != nil {
		return err
	}
	defer db.Close(false)
	a, err := db.Applied()
	maps.Copy(result, output.Object{"cluster": db.Identity.Cluster.String(), "member": db.Identity.Member.String(),
		"appliedIndex": a.Position.Index, "appliedTerm": a.Position.Term,
		"revision": a.Revision, "compacted": a.Compacted,
		"keys": a.LiveKeys, "liveBytes": a.LiveBytes, "versions": a.Versions, "size": db.Usage()})
	return err
}

// checkStore checks the checksums of the store's files and, if they are intact, the consistency of its records.
func checkStore(cmd *cobra.Command, out io.Writer, fs vfs.FS, dir string) error {
	broken, err := store.Check(fs, dir)
	if err != nil {
		return err
	}
	for _, c := range broken {
		fmt.Fprintf(out, "DAMAGED          %v\n", c)
	}
	if len(broken) > 0 {
		fmt.Fprintln(out, adviceAskDoctor)
		return errDamaged
	}
	db, err := store.OpenReadOnly(fs, dir, store.Options{})
	if err != nil {
		return err
	}
	defer db.Close(false)
	problems := 0
	_, err = doctor.CheckStore(cmd.Context(), db, func(problem string) {
		problems++
		fmt.Fprintf(out, "WRONG            %s\n", problem)
	})
	if err != nil {
		return err
	}
	if problems > 0 {
		return errDamaged
	}
	_, err = fmt.Fprintln(out, "The store is whole.")
	return err
}

const adviceAskDoctor = `"holdfast doctor --data-dir=DIRECTORY" says what to do.`
