// Package backups has the commands that save the data of a running cluster, backup and snapshot save, and shows the
// state of its archive. The package admin restores the data.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/writeback"
	"holdfast/internal/state/command"
)

type backupOptions struct {
	full      bool
	fullEvery time.Duration
	keep      int
	keys      connect.KeyFlags
}

// BackupCommand returns the command backup.
func BackupCommand(f *connect.Program) *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use:   "backup <directory>",
		Short: "Back up a cluster into a directory: a full backup first, then incremental ones",
		Long: `Back up a cluster into a directory. The first run writes everything that the cluster holds, each later one only what has
changed since the last: keys with their history, leases, users and roles, as they were at one moment. "restore" creates a new
cluster from them, as of any run.

Writes continue meanwhile. A file gets its final name only when it is complete, checked and synced. The command may take as long as it needs,
unless --command-timeout is given.

With --encryption-key the file is encrypted on this machine. If the last backup needs a key that is not given, nothing is written.

It exits with 0 when the backup is there, with 1 if it is not, with 2 if no member could be reached or logged in to, with 5 if it
was interrupted, and with 6 if another run is writing into the directory.`,
		Example: `  backup /backup/holdfast --endpoints=10.0.0.1:2379,10.0.0.2:2379
  backup /backup/holdfast --context=prod --full-every=24h --keep=7`,
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) != 1:
				suggestion := ""
				if len(args) > 1 {
					suggestion = cmdline.DidYouMean(cmd, args[0])
				}
				return cmdline.BadArguments("backup needs one directory, and got %d arguments%s", len(args), suggestion)
			case o.keep < 0:
				return cmdline.BadArguments("--keep is %d, but must be 0 or more", o.keep)
			case o.fullEvery < 0:
				return cmdline.BadArguments("--full-every is %v, but must be 0 or more", o.fullEvery)
			}
			path, err := cmdline.NormalizePath(cmd, args[0])
			if err != nil {
				return err
			}
			if suggestion := cmdline.DidYouMean(cmd, path); suggestion != "" && isEmptyOrMissing(path) {
				if err := cmdline.Confirm(cmd, fmt.Sprintf("%q is not a command of backup%s Make a backup in a new directory of that name?", path, suggestion)); err != nil {
					return err
				}
				cmdline.Warn(cmd, "%q is taken for a new directory%s", path, suggestion)
			}
			c, err := f.Connector(cmd)
			if err != nil {
				return err
			}
			ctx, stop := c.CommandContext(cmd)
			defer stop()
			err = takeBackup(ctx, c, cmd, path, o)
			if _, known := errors.AsType[*cmdline.Error](err); known || err == nil {
				return err
			}
			failure := &cmdline.Error{Code: cmdline.ExitFailed, Err: err, Hint: c.Hint(err, c.Spec.Endpoints, c.Timeout)}
			switch {
			case errors.Is(err, backup.ErrInUse):
				failure.Code = exitInUse
			case ctx.Err() != nil:
				failure.Code = cmdline.ExitInterrupted
			case strings.HasPrefix(status.Convert(err).Message(), "etcdserver: ") && status.Code(err) == codes.Unavailable:
				if !connect.MemberLost(err) {
					failure.Hint = "A backup needs a quorum, as a write does; \"snapshot save\" works on any one of them."
				}
			case status.Code(err) == codes.Unavailable:
				failure.Code = cmdline.ExitNoConnection
			}
			return failure
		}),
	}
	flags := cmd.Flags()
	cmdline.AddYesFlag(cmd)
	flags.BoolVar(&o.full, "full", false, "write a full backup instead of an incremental one")
	cmdline.DurationVar(flags, &o.fullEvery, "full-every", 7*24*time.Hour,
		"write a full backup when the last one is older than this; 0 for never")
	flags.IntVar(&o.keep, "keep", 0, "afterwards, keep only this many of this cluster's latest full backups, with their incremental ones; 0 removes nothing")
	o.keys.Flags.AddTo(flags)
	o.keys.AddRecoveryTo(flags)
	flags.BoolVar(&o.keys.AllowUnencrypted, "allow-unencrypted", false, "without --encryption-key: write an unencrypted backup although the last one or the cluster is encrypted")
	return cmd
}

// exitInUse is the exit code if another run is writing into the directory.
const exitInUse = 6

// takeBackup writes one backup into the directory at path, incremental if its last file can be continued, and
// then prunes by --keep.
func takeBackup(ctx context.Context, c *connect.Connector, cmd *cobra.Command, path string, o backupOptions) (err error) {
	keys, err := o.keys.Open()
	if err != nil {
		return err
	}
	defer keys.Ring.Close()
	if keys.Ring != nil && keys.AllowUnencrypted {
		return cmdline.BadArguments("--allow-unencrypted is for a backup without a key, but --encryption-key or HOLDFAST_ENCRYPTION_KEY names one")
	}
	if o.keys.Empty() && !keys.AllowUnencrypted {
		return cmdline.BadArguments("%v", crypt.ErrEmptyFlag)
	}
	dir, err := backup.Open(writeback.New(nil).FS(vfs.Default), path) // a member may use the same disk
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	if o.keep > 0 {
		dir.ReadAll() // the member must be asked about each chain, or those of other clusters would be removed
	}
	if err := dir.UseKeys(ctx, keys.Ring); err != nil {
		return err
	}
	// A forgotten or wrong key must not begin a chain that is plain, or that the usual key does not open.
	switch err := dir.CheckKeys(ctx); {
	case err == nil, keys.AllowUnencrypted, keys.Ring != nil && o.full:
	case keys.Ring == nil:
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: err, Hint: "Nothing was written. To go back to plain backups, add --allow-unencrypted once."}
	default:
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: err, Hint: "Nothing was written. If the key was replaced on purpose, add --full once."}
	}
	since, reason := o.continued(dir, path, time.Now())
	if since != nil {
		// Check the last file, because a backup that continues a damaged file can never be restored.
		err := since.Unlock(ctx, keys.Ring)
		if err == nil {
			err = since.EachRecord(vfs.Default, path, func(_, _ []byte) error { return ctx.Err() })
		}
		if ctx.Err() != nil || crypt.IsKeyProblem(err) {
			return cmp.Or(ctx.Err(), err)
		}
		if errors.Is(err, backup.ErrNewer) {
			since, reason = nil, fmt.Sprintf("%s was written by a newer version of Holdfast", since.Name)
		} else if err != nil {
			since, reason = nil, fmt.Sprintf("%s is damaged", since.Name)
		}
	}
	client, err := c.Open(c.Spec.Endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	first := len(dir.Chains()) == 0
	progress := terminal.NewProgress(cmd.ErrOrStderr())
	defer progress.End()
	began := time.Now()
	r := &backupReceiver{dir: dir, progress: progress}
	defer func() { err = errors.Join(err, r.writer.Abort()) }()
	if err := r.receive(ctx, client, since); err != nil {
		return err
	}
	progress.End()
	if first { // before the backup gets its name, because after a kill the next run would not be the first
		if err := noteEarlierBackups(ctx, c, cmd, client, path, r.first.Mark); err != nil {
			return err
		}
	}
	file, err := r.writer.Finish()
	if err != nil {
		return err
	}
	saved, why := fmt.Sprintf("the changes after revision %d, up to revision %d,", file.Since, file.Revision), ""
	if file.IsFull() {
		saved = fmt.Sprintf("everything up to revision %d", file.Revision)
		if reason = cmp.Or(r.first.Reason, reason); reason != "" {
			why = " It is a full file because " + reason + "."
		}
	}
	took := time.Since(began).Round(time.Millisecond)
	if !output.WantsJSON(cmd) {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "Saved %s in %s: %s in %v.%s\n",
			saved, file.Name, shell.Size(file.Size), took, why)
	}
	warnOfEarlierBackups(cmd, path)
	cmdline.WarnOfOwner(cmd, path)
	if err := confirm(ctx, c, client, file.BackupID); err != nil {
		cmdline.Warn(cmd, "the backup is complete, but the cluster could not record it, so \"status\" shows an earlier one: %v.", connect.PlainError(ctx, err))
	}
	if r.first.Encrypted && !file.Encrypted && !keys.AllowUnencrypted {
		cmdline.Warn(cmd, "the cluster encrypts its data, but %s is not encrypted. Add --encryption-key, or --allow-unencrypted if you want that.", file.Name)
	}
	if o.keep > 0 && file.BackupID&command.BackupTag != command.BackupBegun {
		cmdline.Warn(cmd, "the member runs an older release, so --keep tells clusters apart only by their ids. All clusters with default settings share one.")
	}
	removed, pruneErr := o.prune(ctx, cmd, dir, path, file.Header, func(chain backup.Chain) bool {
		last := lastHeader(chain)
		return last.Supersedes(file.Header) ||
			last.BackupID != 0 && (last.Cluster != file.Cluster || slices.Contains(r.first.Foreign, last.BackupID))
	})
	result := output.Object{"name": file.Name, "full": file.IsFull(), "reason": reason, "encrypted": file.Encrypted,
		"since": file.Since, "revision": file.Revision, "size": file.Size, "seconds": took.Seconds(),
		"removed": append([]string{}, removed...)}
	text := ""
	if len(removed) > 0 {
		text = "Removed " + strings.Join(removed, ", ") + ".\n"
	}
	return errors.Join(err, pruneErr, output.Result(cmd, result, "%s", text))
}

// confirm tells the cluster that the backup with a mark is stored, unless an older member has counted it already.
// During an upgrade only some members know the request, so it tries as often as there are endpoints.
func confirm(ctx context.Context, c *connect.Connector, client *clientv3.Client, mark uint64) (err error) {
	if mark&command.BackupTag != command.BackupBegun {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	for range c.Spec.Endpoints {
		if _, err = holdfastpb.NewClusterClient(client.ActiveConnection()).ConfirmBackup(ctx, &holdfastpb.ConfirmBackupRequest{Mark: mark}); err == nil {
			break
		}
	}
	return err
}

// lastHeader returns the header of a chain's last usable file, or else of its first. It is zero if that cannot be read.
func lastHeader(chain backup.Chain) backup.Header { return chain[max(len(chain.Usable())-1, 0)].Header }

// describeForeign says why the backup written does not belong to the chain before it, and what to do.
func describeForeign(chain backup.Chain, written backup.Header) string {
	const shared = "That is expected after a restore. Otherwise check --endpoints, and give each cluster its own " +
		"directory: restore takes the last backup of any cluster."
	switch name, last := chain[0].Name, lastHeader(chain); {
	case last.Supersedes(written):
		return name + " has this cluster's id, but far higher revisions. " +
			"If \"holdfast recover\" ran at another site, this run has backed up the old site, whose " +
			"writes are lost. --keep leaves that backup, and restore makes you choose while it is there."
	case written.Supersedes(last):
		return name + " has the history from before a recovery or a restore of this cluster. " +
			"Now restore takes the new backup."
	case last.Cluster == written.Cluster:
		return name + " belongs to another cluster with the same id. " + shared
	default:
		return fmt.Sprintf("%s belongs to another cluster (%v). %s", name, last.Cluster, shared)
	}
}

// prune removes old backups as --keep says. It leaves the chains of other clusters, for which foreign is true, and names
// them, unless they supersede the backup written.
func (o *backupOptions) prune(ctx context.Context, cmd *cobra.Command, dir *backup.Dir, path string,
	written backup.Header, foreign func(backup.Chain) bool) (removed []string, err error) {
	chains := dir.Chains()
	if n := len(chains); n > 1 && len(chains[n-1]) == 1 && foreign(chains[n-2]) {
		cmdline.Warn(cmd, "%s", describeForeign(chains[n-2], written))
	}
	if o.keep == 0 {
		return nil, nil
	}
	var left []string
	for _, chain := range chains {
		if last := lastHeader(chain); foreign(chain) && !last.Supersedes(written) {
			for _, f := range chain {
				left = append(left, shell.Quote(filepath.Join(path, f.Name)))
			}
		}
	}
	if len(left) > 0 {
		cmdline.Warn(cmd, "--keep leaves the backups of another cluster, or from before a restore or a recovery: %s",
			strings.Join(left, " "))
	}
	removed, locked, err := dir.Prune(ctx, o.keep, foreign)
	if errors.Is(err, backup.ErrDamaged) {
		err = fmt.Errorf("%w; the new backup needs that file, so repeat the command with --full", err)
	}
	if len(locked) > 0 {
		cmdline.Warn(cmd, "--keep has left %s and the changes after them, because they need a key that is not given.", strings.Join(locked, ", "))
	}
	return removed, err
}

// continued returns the backup on which the next, incremental one builds. It
// returns nil if the next must be full, with the reason unless it is the first
// or --full is set.
func (o *backupOptions) continued(dir *backup.Dir, path string, now time.Time) (*backup.File, string) {
	last, intact := dir.Last()
	if last.Name == "" || o.full {
		return nil, ""
	}
	if !intact {
		return nil, fmt.Sprintf("%s cannot be continued: run \"%s\"", last.Name, shell.Command("holdfast", "backup", "verify", path))
	}
	if !dir.SameKeys(&last) {
		return nil, "the encryption keys have changed"
	}
	chains := dir.Chains()
	if age := now.Sub(chains[len(chains)-1][0].Time); o.fullEvery > 0 && age.Abs() >= o.fullEvery {
		return nil, "the last one is older than --full-every"
	}
	return &last, ""
}

// backupReceiver writes the server's messages into a file.
type backupReceiver struct {
	dir      *backup.Dir
	progress *terminal.Progress
	writer   *backup.Writer
	first    *holdfastpb.BackupResponse // describes the backup
	received int64
}

// receive streams a backup into a new file. It asks for the changes after the backup since, or for everything if since
// is nil. The server may send everything anyway, and then gives a reason.
func (r *backupReceiver) receive(ctx context.Context, client *clientv3.Client, since *backup.File) error {
	request := &holdfastpb.BackupRequest{Confirms: true}
	for _, chain := range r.dir.Chains() {
		request.Earlier = append(request.Earlier, lastHeader(chain).BackupID)
	}
	if since != nil {
		request.Mark, request.Revision = since.BackupID, int64(since.Revision)
	}
	err := r.stream(ctx, client, request)
	if status.Code(err) == codes.InvalidArgument && r.first == nil { // an earlier release refuses the fields that it does not know
		return r.stream(ctx, client, &holdfastpb.BackupRequest{Mark: request.Mark, Revision: request.Revision})
	}
	return err
}

// stream sends one request, and writes its responses into the file.
func (r *backupReceiver) stream(ctx context.Context, client *clientv3.Client, request *holdfastpb.BackupRequest) error {
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := holdfastpb.NewClusterClient(client.ActiveConnection()).Backup(call, request)
	err = connect.ReceiveAll(stream, err, r.writeChunk)
	switch s, ofServer := status.FromError(err); {
	case !ofServer:
		return err
	case s.Code() == codes.Unimplemented:
		return errors.New("the server does not support this backup: it is an etcd, an earlier Holdfast or a proxy; point --endpoints at the members, or use \"snapshot save\"")
	case err != nil:
		return connect.PlainError(ctx, err)
	case r.writer == nil:
		return errors.New("the server has sent nothing")
	}
	return nil
}

// writeChunk appends the data of one message to the backup file. The first
// message also describes the backup, and creates the file.
func (r *backupReceiver) writeChunk(m *holdfastpb.BackupResponse) (err error) {
	if r.writer == nil {
		r.first = m
		r.writer, err = r.dir.Create(backup.Header{BackupID: m.Mark, Since: ident.Revision(m.Since), Compacted: ident.Revision(m.Compacted), Time: time.Now()})
		if err != nil {
			return err
		}
	}
	if err := r.writer.Write(m.Chunk); err != nil {
		return err
	}
	r.received += int64(len(m.Chunk))
	if r.first.Bytes > 0 {
		r.progress.Set("%s of about %s read, %s written", shell.Size(r.received), shell.Size(max(r.first.Bytes, r.received)), shell.Size(r.writer.Size()))
	} else {
		r.progress.Set("%s of changes read, %s written", shell.Size(r.received), shell.Size(r.writer.Size()))
	}
	return nil
}

// isEmptyOrMissing reports whether a path does not exist or is an empty directory.
func isEmptyOrMissing(path string) bool {
	entries, err := os.ReadDir(path)
	return len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}
