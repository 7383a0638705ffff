// Package backups has the commands that save the data of a running cluster, backup and snapshot save, and shows the
// state of its archive. The package admin restores the data.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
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
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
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
  backup /backup/holdfast --user=root:secret --full-every=24h --keep=7`,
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
	flags.DurationVar(&o.fullEvery, "full-every", 7*24*time.Hour, "write a full backup when the last one is older than this; 0 for never")
	flags.IntVar(&o.keep, "keep", 0, "afterwards, keep only this many of the latest full backups, with their incremental ones; 0 removes nothing")
	o.keys.Flags.AddTo(flags)
	o.keys.AddRecoveryTo(flags)
	flags.BoolVar(&o.keys.AllowUnencrypted, "allow-unencrypted", false, "without --encryption-key: write an unencrypted backup although the last one is encrypted")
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
	dir, err := backup.Open(vfs.Default, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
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
	earlier := slices.Concat(dir.Chains()...)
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
	progress := terminal.NewProgress(cmd.ErrOrStderr())
	defer progress.End()
	began := time.Now()
	r := &backupReceiver{dir: dir, progress: progress}
	defer func() { err = errors.Join(err, r.writer.Abort()) }()
	if err := r.receive(ctx, client, since); err != nil {
		return err
	}
	file, err := r.writer.Finish()
	if err != nil {
		return err
	}
	progress.End()
	saved, why := fmt.Sprintf("the changes after revision %d, up to revision %d,", file.Since, file.Revision), ""
	if file.IsFull() {
		saved = fmt.Sprintf("everything up to revision %d", file.Revision)
		if reason = cmp.Or(r.reason, reason); reason != "" {
			why = " It is a full file because " + reason + "."
		}
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "Saved %s in %s: %s in %v.%s\n", saved, file.Name, shell.Size(file.Size), time.Since(began).Round(time.Millisecond), why)
	return errors.Join(err, o.prune(ctx, cmd, dir, path, earlier, file))
}

// prune removes old backups as --keep says, after file was written. earlier are the files before it. It warns of a
// directory that two clusters share, and then removes nothing.
func (o *backupOptions) prune(ctx context.Context, cmd *cobra.Command, dir *backup.Dir, path string, earlier []backup.File, file backup.File) error {
	if n := len(earlier); n > 0 && earlier[n-1].Problem == nil && earlier[n-1].Cluster != file.Cluster {
		cmdline.Warn(cmd, "%s belongs to another cluster (%v). That is expected after a restore. Otherwise give each cluster its own directory: restore and --keep do not tell them apart.",
			earlier[n-1].Name, earlier[n-1].Cluster)
		if o.keep > 0 && slices.ContainsFunc(earlier, func(f backup.File) bool { return f.Cluster == file.Cluster }) {
			cmdline.Warn(cmd, "--keep has removed nothing, because backups of two clusters alternate in %s.", path)
			return nil
		}
	}
	if o.keep == 0 {
		return nil
	}
	removed, locked, err := dir.Prune(ctx, o.keep)
	if len(locked) > 0 {
		cmdline.Warn(cmd, "--keep has left %s and the changes after them, because they need a key that is not given. Remove them yourself when nobody needs them.", strings.Join(locked, ", "))
	}
	if len(removed) > 0 {
		_, printErr := fmt.Fprintf(cmd.OutOrStdout(), "Removed %s.\n", strings.Join(removed, ", "))
		err = cmp.Or(err, printErr)
	}
	return err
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
	if age := now.Sub(chains[len(chains)-1][0].Time); o.fullEvery > 0 && age >= o.fullEvery {
		return nil, "the last one is older than --full-every"
	}
	return &last, ""
}

// backupReceiver writes the server's messages into a file.
type backupReceiver struct {
	dir      *backup.Dir
	progress *terminal.Progress
	writer   *backup.Writer
	reason   string
	expected int64 // estimated size in bytes
	received int64
}

// receive streams a backup into a new file. It asks for the changes after the backup since, or for everything if since
// is nil. The server may send everything anyway, and then gives a reason.
func (r *backupReceiver) receive(ctx context.Context, client *clientv3.Client, since *backup.File) error {
	request := &holdfastpb.BackupRequest{}
	if since != nil {
		request.Mark, request.Revision = since.BackupID, int64(since.Revision)
	}
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := holdfastpb.NewClusterClient(client.ActiveConnection()).Backup(call, request)
	if err != nil {
		return connect.PlainError(ctx, err)
	}
	for {
		answer, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if status.Code(err) == codes.Unimplemented {
			return errors.New("the server does not support this backup: it is an etcd, an earlier Holdfast or a proxy; point --endpoints at the members, or use \"snapshot save\"")
		}
		if err != nil {
			return connect.PlainError(ctx, err)
		}
		if err := r.writeChunk(answer); err != nil {
			return err
		}
	}
	if r.writer == nil {
		return errors.New("the server has sent nothing")
	}
	return nil
}

// writeChunk appends the data of one message to the backup file. The first
// message also describes the backup, and creates the file.
func (r *backupReceiver) writeChunk(m *holdfastpb.BackupResponse) (err error) {
	if r.writer == nil {
		r.expected, r.reason = m.Bytes, m.Reason
		r.writer, err = r.dir.Create(backup.Header{BackupID: m.Mark, Since: ident.Revision(m.Since), Compacted: ident.Revision(m.Compacted), Time: time.Now()})
		if err != nil {
			return err
		}
	}
	if err := r.writer.Write(m.Chunk); err != nil {
		return err
	}
	r.received += int64(len(m.Chunk))
	if r.expected > 0 {
		r.progress.Set("%s of about %s read, %s written", shell.Size(r.received), shell.Size(max(r.expected, r.received)), shell.Size(r.writer.Size()))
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
