package etcdcopy

import (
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
	"holdfast/internal/state/command"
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
	stale   bool            // the file cannot go on; it stays until a new copy replaces it
	cluster ident.ClusterID // that was asked last
	begun   bool            // the file was current once in this run
	proved  time.Time       // when the file was last compared with the cluster

	mu     sync.Mutex
	status Status
}

// scratchSuffix is added to the name of the file for the directory beside it.
const scratchSuffix = ".incoming"

// Open makes the caller the only one that writes the file. It contacts nobody.
func Open(c Config) (*Copier, error) {
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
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

// Run keeps the file current until ctx ends, and then leaves it closed, with its checksum. It returns an
// error if it cannot begin. After that, it tries again whatever fails.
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
		case !k.begun, errors.Is(err, etcdfile.ErrTooLarge):
			return err
		case source.NeedsCopy(err), errors.Is(err, errDiffers):
			k.Logger.Warn("the file can no longer be updated; replacing it with a new copy", zap.Error(err))
			k.stale = true
		default:
			k.Logger.Warn("the file is not kept current at the moment; will retry", zap.Error(err), zap.Duration("after", pause))
		}
		k.updateStatus(func(s *Status) { s.Error = err.Error() })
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
	if k.stale {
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
	var changes *source.Stream
	if k.file != nil {
		latest, _ := k.file.Revision()
		changes, err = k.stream(ctx, latest+1)
	} else {
		changes, err = k.copy(ctx, r)
	}
	if err != nil {
		return err
	}
	defer changes.Close()
	k.begun = true
	return k.syncUntilError(ctx, changes)
}

// stream opens a watch, which keeps in files what the file does not have yet.
func (k *Copier) stream(ctx context.Context, next ident.Revision) (*source.Stream, error) {
	return source.OpenStream(ctx, k.Source, k.cluster, next, nil, source.NewSpool(source.SpoolOptions{FS: vfs.Default, Dir: filepath.Join(k.scratch, "changes"), MinFree: minFree}), k.Logger)
}

// minFree is the disk space that waiting changes leave free.
const minFree = 64 << 20

// copy begins the file with a snapshot. The watch is opened first, so no compaction comes between the two.
func (k *Copier) copy(ctx context.Context, r *source.Remote) (_ *source.Stream, err error) {
	latest, err := r.Revision(ctx)
	if err != nil {
		return nil, err
	}
	changes, err := k.stream(ctx, latest+1)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			changes.Close()
		}
	}()
	k.Logger.Info("copying the cluster", zap.String("from", r.Endpoint), zap.Int64("revision", int64(latest)))
	part, err := k.snapshot(ctx, r, "snapshot")
	if err != nil {
		if _, missing := os.Stat(k.File); errors.Is(err, syscall.ENOSPC) && missing == nil {
			err = fmt.Errorf("%w; the old file stays until the new one is complete: make room for both, or remove %s", err, k.File)
		}
		return nil, err
	}
	if err := errors.Join(os.Rename(part, k.File), directory.SyncDir(vfs.Default, filepath.Dir(k.File))); err != nil {
		return nil, err
	}
	k.stale = false
	if k.file, err = etcdfile.OpenLive(k.File); err != nil {
		return nil, err
	}
	k.proved = time.Time{}
	return changes, nil
}

// snapshot saves a snapshot of the cluster in the directory scratch, checks it, and returns its path.
func (k *Copier) snapshot(ctx context.Context, r *source.Remote, name string) (path string, err error) {
	path = filepath.Join(k.scratch, name)
	defer func() {
		if err != nil {
			_ = os.Remove(path)
		}
	}()
	if err := r.Snapshot(ctx, vfs.Default, path, func(bytes, of int64) { k.updateStatus(func(s *Status) { s.Copied, s.ToCopy = bytes, of }) }); err != nil {
		return "", err
	}
	k.updateStatus(func(s *Status) { s.Copied, s.ToCopy = 0, 0 })
	f, err := etcdfile.Open(path, etcdfile.OpenOptions{})
	if err != nil {
		return "", err
	}
	return path, errors.Join(f.Close(), secure(path))
}

// secure makes a file durable, and readable for its owner only: it has the hashes of passwords.
func secure(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(0o600), f.Sync(), f.Close())
}

// Revisions are written in batches of this size, or as many as arrive in this time.
const (
	batchBytes    = 8 << 20
	batchInterval = 50 * time.Millisecond
)

// write adds the revisions of a stream to the file.
func (k *Copier) write(ctx context.Context, changes *source.Stream, l *sharedConn) error {
	for {
		began := time.Now()
		var events []*mvccpb.Event
		for size := 0; len(events) == 0 || changes.Waiting() > 0 && size < batchBytes; {
			b, err := changes.Spool.Take(ctx)
			if err != nil {
				return err
			}
			if b.Keys >= 0 {
				return fmt.Errorf("%w: the source may have left out a delete, as old versions of etcd do", errDiffers)
			}
			for _, r := range b.Revisions {
				events = append(events, r.Events...)
				for _, e := range r.Events {
					size += len(e.Kv.Key) + len(e.Kv.Value)
				}
			}
		}
		granted, err := k.missingLeases(ctx, l, events)
		if err != nil {
			return err
		}
		if err := k.file.Append(events, granted); err != nil {
			return err
		}
		k.recordWrite()
		if rest := batchInterval - time.Since(began); rest > 0 {
			throttle.Sleep(ctx, rest)
		}
	}
}

// endedTTL is the TTL, in seconds, of a lease that ends while its keys are on their way into the file. The
// revision that deletes them is on its way as well.
const endedTTL = 1

// missingLeases returns the leases that the events name and the file lacks.
func (k *Copier) missingLeases(ctx context.Context, l *sharedConn, events []*mvccpb.Event) (granted []command.LeaseGrant, err error) {
	asked := map[ident.LeaseID]bool{0: true}
	var missing []ident.LeaseID
	for _, e := range events {
		if id := ident.LeaseID(e.Kv.Lease); !asked[id] {
			asked[id] = true
			if !k.file.HasLease(id) {
				missing = append(missing, id)
			}
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	// The revisions wait until a member answers.
	if err := l.callWithRetry(ctx, func(r *source.Remote) (err error) { granted, err = r.Granted(ctx, missing); return err }); err != nil {
		return nil, err
	}
	there := map[ident.LeaseID]bool{}
	for _, g := range granted {
		there[g.ID] = true
	}
	for _, id := range missing {
		if !there[id] {
			granted = append(granted, command.LeaseGrant{ID: id, TTL: endedTTL})
		}
	}
	return granted, nil
}
