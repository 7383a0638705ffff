package backups

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/writeback"
)

// SnapshotCommand returns the command snapshot.
func SnapshotCommand(f *connect.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot <subcommand>",
		Short: "Save, inspect and restore snapshots",
		Example: `  snapshot save /backup/holdfast.db --endpoints=10.0.0.1:2379
  snapshot save /backup/holdfast-$(date +%Y%m%d-%H%M%S).db --user=root:secret`,
	}
	cmd.AddCommand(snapshotSaveCommand(f))
	return cmd
}

func snapshotSaveCommand(f *connect.Program) *cobra.Command {
	return &cobra.Command{
		Use:   "save <filename>",
		Short: "Save a snapshot of one member as a file in etcd's format",
		Long: `Save a snapshot of one member as a file in etcd's format, which etcd's tools check and restore as well.

The file gets its final name when it is complete, checked and synced; until then its name ends in ".part". It may take as
long as it needs, unless --command-timeout is given. Under the name holdfast, it fails if it cannot connect to the
member within 5 seconds, or within --command-timeout. Under the name etcdctl it waits for the member, as etcdctl does.

The filename - means standard output, as in "kubectl exec POD -- holdfast snapshot save - > backup.db". The output is
complete only if the exit code is 0.

A member without a quorum may have an old state. Under the name holdfast, its snapshot does not replace the file. It gets
the ending ".stale", and the exit code is 1.`,
		Args: cmdline.Args(cobra.ExactArgs(1), "snapshot save expects one argument <filename>"),
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			path, err := cmdline.NormalizePath(cmd, args[0])
			if err != nil {
				return err
			}
			if isStdout(path) && terminal.IsTerminal(cmd.OutOrStdout()) {
				return cmdline.BadArguments("a terminal would corrupt the snapshot: redirect the output to a file, and run kubectl or docker without -t")
			}
			c, err := f.Connector(cmd)
			if err != nil {
				return err
			}
			ctx, stop := c.CommandContext(cmd)
			defer stop()
			version, err := saveSnapshot(ctx, c, cmd, path)
			if stale, ok := errors.AsType[*staleError](err); ok {
				return cmdline.WithExitCode(cmdline.ExitFailed, stale)
			} else if err != nil {
				return &cmdline.Error{Code: cmdline.ExitInterrupted, Err: err, Hint: c.Hint(err, c.Spec.Endpoints, c.Timeout)}
			}
			if terminal.IsHoldfast(cmd) {
				defer warnOfGaps(cmd, c)
			}
			if isStdout(path) {
				return nil
			}
			cmdline.WarnOfOwner(cmd, path)
			s := &terminal.Writer{Out: cmd.OutOrStdout()}
			s.Printf("Snapshot saved at %s\n", path)
			if version != "" {
				s.Printf("Server version %s\n", version)
			}
			return s.Err
		}),
	}
}

// warnOfGaps says what an etcd would miss of rotations, and what the snapshot lacks if it is from a member that leaves
// its tenants out.
func warnOfGaps(cmd *cobra.Command, c *connect.Connector) {
	// The snapshot is saved. An etcd cannot answer, and neither can a member without a quorum.
	_, _ = c.Fetch(func(ctx context.Context, to *clientv3.Client) (any, error) {
		rotating, _ := holdfastpb.NewCredentialsClient(to.ActiveConnection()).List(ctx,
			&holdfastpb.CredentialListRequest{OnlyRotating: true})
		withOld := slices.DeleteFunc(rotating.GetUsers(), func(u *holdfastpb.UserCredentials) bool { return !u.Old.Password })
		if len(withOld) > 0 {
			cmdline.Warn(cmd, "an etcd or Holdfast 0.9.0 that is restored from this snapshot refuses the old password "+
				"of %s with an unfinished rotation, such as %q. Later releases keep both credentials.",
				shell.Count(len(withOld), "user"), withOld[0].User)
		}
		list, err := holdfastpb.NewTenantsClient(to.ActiveConnection()).List(ctx, &holdfastpb.TenantListRequest{})
		if len(list.GetTenants()) == 0 {
			return nil, err
		}
		overview, err := holdfastpb.NewOverviewClient(to.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{})
		for _, m := range overview.GetMembers() {
			if m.Release == "0.9.0" && m.Member.GetId() == list.Header.GetMemberId() {
				cmdline.Warn(cmd, "a snapshot of release %s drops the limits of tenants and the owners of leases. The "+
					"cluster has %s. \"holdfast backup\" keeps both.",
					m.Release, shell.Count(len(list.Tenants), "tenant"))
			}
		}
		return nil, err
	})
}

func isStdout(path string) bool { return path == "-" || path == "/dev/stdout" }

// saveSnapshot writes a snapshot of the only endpoint into the file path and returns its version.
// After a failure, an existing file is unchanged and no new one remains, except for a *staleError.
func saveSnapshot(ctx context.Context, c *connect.Connector, cmd *cobra.Command, path string) (version string, err error) {
	if len(c.Spec.Endpoints) != 1 {
		return "", fmt.Errorf("snapshot must be requested to one selected node, not multiple %v", c.Spec.Endpoints)
	}
	client, err := c.Open(c.Spec.Endpoints...)
	if err != nil {
		return "", err
	}
	defer client.Close()
	progress := terminal.NewProgress(cmd.ErrOrStderr())
	defer progress.End()
	var noQuorum error
	receive := func(w io.Writer) error {
		return c.FailFast(ctx, client, func(ctx context.Context) (err error) {
			if err := awaitMember(ctx, cmd, client, c.Timeout); err != nil {
				return err
			}
			if terminal.IsHoldfast(cmd) {
				noQuorum = catchUp(ctx, client, c.Timeout)
			}
			version, err = receiveSnapshot(ctx, client, grpc.WaitForReady(!terminal.IsHoldfast(cmd)), w, progress)
			return err
		})
	}
	if isStdout(path) {
		if err := receive(cmd.OutOrStdout()); err != nil || noQuorum == nil {
			return "", err
		}
		return "", &staleError{"standard output", noQuorum}
	}
	removeAbandoned(path)
	file, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.part") // each run has its own file, which only its owner can read
	if err != nil {
		if e, ok := errors.AsType[*os.PathError](err); ok {
			e.Path = path + ".part" // omit the random number
		}
		return "", fmt.Errorf("could not open %s.part (%w)", path, err)
	}
	part := file.Name()
	defer func() {
		if err != nil {
			_ = file.Close()
			_ = os.Remove(part)
		}
	}()
	if err := writeback.New(nil).Fill(file, receive); err != nil { // a member may use the same disk
		return "", err
	}
	if err := file.Sync(); err != nil {
		return "", fmt.Errorf("could not fsync snapshot: %w", err)
	}
	if err := file.Close(); err != nil {
		return "", fmt.Errorf("could not close file descriptor: %w", err)
	}
	if noQuorum != nil {
		path += staleSuffix
	}
	if err := os.Rename(part, path); err != nil {
		return "", fmt.Errorf("could not rename %s to %s (%w)", part, path, err)
	}
	if err := directory.SyncDir(vfs.Default, filepath.Dir(path)); err != nil || noQuorum == nil {
		return version, err
	}
	return version, &staleError{path, noQuorum}
}

// staleSuffix ends the name of a snapshot that may lack acknowledged writes.
const staleSuffix = ".stale"

// staleError means that a snapshot is complete, but may be older than the file that it was to replace.
type staleError struct {
	savedTo string
	cause   error
}

func (e *staleError) Error() string {
	return fmt.Sprintf("the member could not confirm with a quorum that it has the latest data (%v). "+
		"Its snapshot is complete, but may lack acknowledged writes, and went to %s", e.cause, e.savedTo)
}

// awaitMember waits for a connection. Under the name holdfast it gives up after timeout, as other commands do. Scripts
// may rely on etcdctl's endless wait, so under other names it only says why nothing happens.
func awaitMember(ctx context.Context, cmd *cobra.Command, client *clientv3.Client, timeout time.Duration) error {
	conn := client.ActiveConnection()
	// The call has the connection made, and logs why that fails. The snapshot reports any error of the member.
	ask := func(ctx context.Context) {
		_, _ = pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(true))
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if ask(limited); limited.Err() == nil || conn.GetState() == connectivity.Ready {
		return nil
	}
	if terminal.IsHoldfast(cmd) || ctx.Err() != nil {
		return limited.Err()
	}
	cmdline.Warn(cmd, "No answer from %s yet. The command waits for it; --command-timeout limits that.",
		client.Endpoints()[0])
	ask(ctx)
	return ctx.Err()
}

// catchUp makes a linearizable read. If that succeeds, a snapshot of the member has all writes acknowledged so far.
func catchUp(ctx context.Context, client *clientv3.Client, timeout time.Duration) error {
	if deadline, limited := ctx.Deadline(); limited {
		timeout = time.Until(deadline) / 2 // the rest is for the snapshot
	}
	ctx, cancel := context.WithTimeout(ctx, min(timeout, maxCatchUp))
	defer cancel()
	_, err := client.Get(ctx, "\x00", clientv3.WithCountOnly())
	return err
}

// maxCatchUp is how long a snapshot waits for a quorum at most. An election takes a few seconds.
const maxCatchUp = 15 * time.Second

// removeAbandoned deletes the temporary files of killed runs, which have not changed for a day.
func removeAbandoned(path string) {
	parts, _ := filepath.Glob(path + ".*.part")
	for _, part := range parts {
		if info, err := os.Lstat(part); err == nil && time.Since(info.ModTime()) > 24*time.Hour {
			_ = os.Remove(part)
		}
	}
}

// receiveSnapshot copies the stream into w and checks that it ends with the checksum of the data before it.
func receiveSnapshot(
	ctx context.Context, client *clientv3.Client, wait grpc.CallOption, w io.Writer, progress *terminal.Progress,
) (version string, err error) {
	stream, err := pb.NewMaintenanceClient(client.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{}, wait)
	if err != nil {
		return "", clientv3.ContextError(ctx, err)
	}
	check := &checksumVerifier{sum: sha256.New()}
	progress.Set("waiting for the member to make the snapshot")
	for {
		response, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", clientv3.ContextError(ctx, errors.New(status.Convert(err).Message()))
		}
		version = response.GetVersion()
		check.add(response.GetBlob())
		if _, err := w.Write(response.GetBlob()); err != nil {
			return "", fmt.Errorf("could not write snapshot: %w", err)
		}
		total := check.size + int64(response.GetRemainingBytes())
		progress.Set("%s of %s", shell.Size(check.size), shell.Size(total))
	}
	return version, check.verify()
}

// checksumVerifier checks that the last 32 bytes of data are the SHA-256 of all bytes before them.
type checksumVerifier struct {
	sum  hash.Hash
	last []byte // the last bytes, at most 32, which are not in sum
	size int64  // of all data
}

func (t *checksumVerifier) add(b []byte) {
	t.size += int64(len(b))
	t.last = append(t.last, b...)
	if surplus := len(t.last) - sha256.Size; surplus > 0 {
		t.sum.Write(t.last[:surplus]) // never fails
		t.last = append(t.last[:0], t.last[surplus:]...)
	}
}

// snapshotSector divides the size of the database file. A snapshot has 32 bytes more.
const snapshotSector = 512

func (t *checksumVerifier) verify() error {
	if t.size%snapshotSector != sha256.Size {
		return fmt.Errorf("sha256 checksum not found [bytes: %d]", t.size)
	}
	if got := t.sum.Sum(nil); string(got) != string(t.last) {
		return fmt.Errorf("the snapshot arrived damaged: its SHA-256 is %x, but should be %x; save it again", got, t.last)
	}
	return nil
}
