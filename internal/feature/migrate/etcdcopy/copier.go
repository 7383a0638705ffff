package etcdcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
)

// Config is what Open needs.
type Config struct {
	Source *source.Source
	File   string
	Logger *zap.Logger
}

// Copier keeps one file. Call Run once.
type Copier struct {
	Config
	scratch string // directory for what is on its way into the file
	lock    io.Closer

	file    *etcdfile.Live  // nil until it is open
	stale   ident.Revision  // of a file that cannot go on, or 0; see replace.go
	cluster ident.ClusterID // that was asked last
	begun   bool            // the cluster has answered in this run
	proved  time.Time       // when the file was last compared with the cluster

	mu     sync.Mutex
	status Status
}

// scratchSuffix is added to the name of the file for the directory beside it.
const scratchSuffix = ".incoming"

// Open makes the caller the only one that writes the file. It contacts nobody.
func Open(c Config) (*Copier, error) {
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	k := &Copier{Config: c, scratch: c.File + scratchSuffix}
	if err := os.Mkdir(k.scratch, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("create the spool directory for the file: %w", err)
	}
	var err error
	if k.lock, err = directory.Take(vfs.Default, k.scratch, "LOCK"); err != nil {
		return nil, fmt.Errorf("another run keeps %s current: %w", c.File, err)
	}
	return k, nil
}

// The pauses between two attempts.
const (
	leastPause = 100 * time.Millisecond
	mostPause  = 10 * time.Second
)

// errDiffers means that the file does not hold what the cluster held at the same revision.
var errDiffers = errors.New("the file differs from the cluster")

// Run keeps the etcd data file equal to the cluster until ctx ends, and then leaves it closed, with its checksum. It returns an
// error if the first attempt fails, or if the file grows too large or cannot be reopened. After other failures it retries with
// backoff, from a new snapshot if the file cannot be continued.
func (k *Copier) Run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, k.close(), os.RemoveAll(k.scratch), k.lock.Close()) }()
	if err := k.open(); err != nil {
		return err
	}
	pause := leastPause
	for {
		began := time.Now()
		err := k.keep(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case source.NeedsCopy(err), errors.Is(err, errDiffers):
			k.Logger.Warn("the file can no longer be updated; it needs a new copy", zap.Error(err))
			k.giveUpFile()
		case !k.begun, errors.Is(err, etcdfile.ErrTooLarge):
			return err
		default:
			k.Logger.Warn("the file is not kept current at the moment; will retry", zap.Error(err), zap.Duration("after", pause))
		}
		k.updateStatus(func(s *Status) { s.Error, s.Ahead = err.Error(), errors.Is(err, errAhead) })
		if time.Since(began) > time.Minute {
			pause = leastPause
		}
		if !throttle.Sleep(ctx, pause) {
			return nil
		}
		pause = min(2*pause, mostPause)
		// After a failed write, only the disk says what is in the file.
		if err := k.close(); err != nil {
			k.Logger.Warn("could not close the file", zap.Error(err))
		}
		if err := k.open(); err != nil {
			return err
		}
	}
}

func (k *Copier) open() (err error) {
	if k.stale > 0 {
		return nil
	}
	k.file, err = etcdfile.OpenLive(k.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if errors.Is(err, etcdfile.ErrNotSnapshot) {
		err = fmt.Errorf("%w. Name another file, or remove this one, and a new one is made", err)
	}
	return err
}

func (k *Copier) close() error {
	if k.file == nil {
		return nil
	}
	f := k.file
	k.file = nil
	return f.Close()
}

// keep connects, opens a watch after the file's last revision, or takes a new copy if there is no usable file, and then
// keeps the file current until something fails.
func (k *Copier) keep(ctx context.Context) error {
	r, err := k.Source.Connect(ctx, true)
	if err != nil {
		return err
	}
	defer r.Close()
	if _, _, err := r.AuthStatus(ctx); status.Code(err) == codes.Unimplemented {
		return fmt.Errorf("%s is an etcd %s, which does not report whether users have changed: name members of a Holdfast cluster", r.Endpoint, r.Version)
	}
	if k.cluster != 0 && r.Cluster != k.cluster {
		k.Logger.Warn("the endpoints now belong to a different cluster", zap.Stringer("before", k.cluster), zap.Stringer("now", r.Cluster))
	}
	k.cluster = r.Cluster
	// For a new copy the watch is opened first, so no compaction comes between the two.
	var latest ident.Revision
	var last []*mvccpb.Event
	if k.file != nil {
		latest, last, err = k.file.LastChanges(source.LastChanges)
	} else if latest, err = r.Revision(ctx); err == nil {
		err = k.refuseOlder(latest)
	}
	if err != nil {
		return err
	}
	spool := source.SpoolOptions{FS: vfs.Default, Dir: filepath.Join(k.scratch, "changes"), MinFree: minFree}
	changes, err := source.OpenStream(ctx, k.Source, k.cluster, latest+1, last, spool)
	if err != nil {
		return err
	}
	defer changes.Close()
	if k.file == nil {
		k.Logger.Info("copying the cluster", zap.String("from", r.Endpoint), zap.Int64("revision", int64(latest)))
		if err := k.copy(ctx, r, latest); err != nil {
			return err
		}
	}
	k.begun = true
	return k.syncUntilError(ctx, changes)
}

// minFree is the disk space that waiting changes leave free.
const minFree = 64 << 20

// copy replaces the file by a new snapshot of the cluster, and opens it. The old file stays until the new one is complete and
// durable. latest is the revision of the cluster.
func (k *Copier) copy(ctx context.Context, r *source.Remote, latest ident.Revision) error {
	err := k.withSnapshot(ctx, r, "snapshot", func(snapshot *etcdfile.File, path string) error {
		if err := secure(path); err != nil {
			return err
		}
		if err := k.setAsideUnlessContinued(ctx, snapshot, latest); err != nil {
			return err
		}
		return errors.Join(os.Rename(path, k.File), directory.SyncDir(vfs.Default, filepath.Dir(k.File)))
	})
	if _, statErr := os.Stat(k.File); errors.Is(err, syscall.ENOSPC) && statErr == nil {
		err = fmt.Errorf("%w; the old file stays until the new one is complete: make room for both, or remove %s", err, k.File)
	}
	if err != nil {
		return err
	}
	k.stale, k.proved = 0, time.Time{}
	k.file, err = etcdfile.OpenLive(k.File)
	return err
}

// withSnapshot saves a snapshot of the cluster in the directory scratch, checks it, and calls use with it. Then it
// removes the snapshot, unless use has moved it.
func (k *Copier) withSnapshot(ctx context.Context, r *source.Remote, name string, use func(f *etcdfile.File, path string) error) error {
	path := filepath.Join(k.scratch, name)
	defer func() { _ = os.Remove(path) }()
	if err := r.Snapshot(ctx, vfs.Default, path, func(bytes, of int64) { k.updateStatus(func(s *Status) { s.Copied, s.ToCopy = bytes, of }) }); err != nil {
		return err
	}
	k.updateStatus(func(s *Status) { s.Copied, s.ToCopy = 0, 0 })
	f, err := etcdfile.Open(path, etcdfile.OpenOptions{})
	if err != nil {
		return err
	}
	return errors.Join(use(f, path), f.Close())
}

// secure makes a file durable, and readable for its owner only: it has the hashes of passwords.
func secure(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(0o600), f.Sync(), f.Close())
}
