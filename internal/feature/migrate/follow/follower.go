package follow

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// The source is the cluster that this one copies, until it takes over the writes (the cut-over). machine.Following is
// the replicated state of that. Its epoch changes when the cluster follows anew. Broken means that it can no longer
// become equal to the source. Opening means that it has handed back to an etcd that accepts no writes yet. A fence
// stops the source's writes during a cut-over; a hold stops this cluster's writes while it hands back.

// Node is a member as a Follower needs it. Its methods may be called at any time.
type Node interface {
	// ClusterTime returns the cluster time, and reports whether this member leads and its duties have begun.
	ClusterTime() (elapsed uint64, leading bool)
	// Applied returns the applied record after the last entry.
	Applied() store.Applied
	ClusterID() ident.ClusterID
	MemberID() ident.MemberID
	// Following returns the migration state (source, fences, cut-over).
	Following() *machine.Following
	// AwaitFollowing returns it as soon as it meets a condition, or an error when ctx ends.
	AwaitFollowing(ctx context.Context, met func(*machine.Following) bool) (*machine.Following, error)
	// Leases, Auth and KV return the leases, users and keys.
	Leases() *lease.Table
	Auth() *auth.Store
	KV() *mvcc.Store
	// AskLeader passes a question to the leader, whose Follower answers it.
	AskLeader(ctx context.Context, method string, request []byte) ([]byte, error)
	// Replay proposes a revision of the source without waiting. Revisions keep their order.
	Replay(r *command.Replay, decided func(machine.Reply, error))
	// Propose proposes a command.
	Propose(ctx context.Context, c command.Command) (machine.Reply, error)
	// ProposeMetadata proposes leases, users or a compaction of the source.
	ProposeMetadata(ctx context.Context, b *command.SourceMetadata) error
	// Follow proposes a change of the migration state.
	Follow(ctx context.Context, c *command.Follow) error
}

// Config is what New needs.
type Config struct {
	Source          source.Options
	MaxRequestBytes int // of this member
	FS              vfs.FS
	Dir             string // for the files of a copy, and of changes that wait
	MinFree         uint64 // disk space that must stay free
	Logger          *zap.Logger
	Metrics         *Metrics
}

// Follower follows the source while its member leads. Call Copy in a new cluster, then Run once, and at the end Close.
type Follower struct {
	Config
	Node   Node           // see Attach
	source *source.Source // nil if none is configured

	cutOverMu sync.Mutex // held during a cut-over
	holdMu    sync.Mutex // held while a hold begins or ends
	held      heldWrites // guarded by holdMu
	failback  failbackReport

	copied  *source.Stream                // the watch that was opened before the copy; nil once it is used
	changes atomic.Pointer[source.Stream] // from which this member follows; nil while it does not
	link    sharedConn
	users   copiedUsers
	authors authors

	mu     sync.Mutex
	status Status
}

// New returns a Follower. Without endpoints it only answers questions. The error says which file or setting cannot be used.
func New(c Config) (*Follower, error) {
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	if len(c.Source.Endpoints) == 0 {
		return &Follower{Config: c}, nil
	}
	c.Source.FS, c.Source.Logger = c.FS, c.Logger
	s, err := source.New(c.Source)
	if err != nil {
		return nil, err
	}
	return &Follower{Config: c, source: s, link: sharedConn{source: s}, users: copiedUsers{copyingRights: make(contextMutex, 1), copyingPasswords: make(contextMutex, 1)}}, nil
}

// connect makes a connection of its own to the source, and checks the cluster id. With idle it prefers a member that
// does not lead, for expensive calls.
func (f *Follower) connect(ctx context.Context, now *machine.Following, idle bool) (*source.Remote, error) {
	r, err := f.source.Connect(ctx, idle)
	if err == nil && r.Cluster != now.Source {
		r.Close()
		return nil, fmt.Errorf("%s belongs to the cluster %v, and not to %v", r.Endpoint, r.Cluster, now.Source)
	}
	return r, err
}

// pollInterval is how often a Follower that has nothing to do looks whether that has changed.
const pollInterval = 100 * time.Millisecond

// Run follows the source until ctx ends. If it panics, Run returns that as an error, and the member must stop.
func (f *Follower) Run(ctx context.Context) (err error) {
	defer func() {
		if p := recover(); p != nil {
			f.Logger.Error("stopping: the follower panicked", zap.Any("panic", p), zap.ByteString("stack", debug.Stack()))
			err = fmt.Errorf("the follower panicked: %v", p)
		}
	}()
	var beside sync.WaitGroup
	defer beside.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	beside.Go(func() { f.endHolds(ctx) })
	pause := source.MinBackoff
	for ctx.Err() == nil {
		following := f.Node.Following()
		if _, leading := f.Node.ClusterTime(); !leading || f.source == nil || following.State != machine.Follows || following.Opening() {
			f.releaseLeaderState(following.State, leading)
			switch {
			case !leading || f.source == nil:
			case following.State == machine.TookOver && !following.Reopened():
				f.guardSource(ctx, following)
			case following.State == machine.Broken:
				f.watchBroken(ctx, following)
			}
			throttle.Sleep(ctx, pollInterval)
			continue
		}
		began := time.Now()
		err := f.lead(ctx, following)
		b, isBroken := errors.AsType[*source.BrokenError](err)
		switch now := f.Node.Following(); {
		case ctx.Err() != nil:
			continue
		case now.State == machine.Broken:
			f.Logger.Error("this cluster can no longer follow the source; make a new copy", zap.String("reason", now.Reason), zap.String("key", now.Key))
		case now.State == machine.TookOver, errors.Is(err, errNotLeading), errors.Is(err, machine.ErrEpoch):
			continue
		case isBroken:
			f.markBroken(ctx, following, b.Reason)
		default:
			f.Logger.Warn("could not follow the source; will retry", zap.Error(err), zap.Duration("after", pause))
			f.recordSourceError(err)
		}
		if time.Since(began) > source.MaxBackoff {
			pause = source.MinBackoff
		}
		throttle.Sleep(ctx, pause)
		pause = min(2*pause, source.MaxBackoff)
	}
	return nil
}

// lead follows the source while this member leads, until the cluster takes over or follows anew.
func (f *Follower) lead(ctx context.Context, following *machine.Following) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes := f.copied
	f.copied = nil
	if next := f.Node.Applied().Revision + 1; changes == nil || changes.Cluster != following.Source {
		if changes != nil {
			changes.Close()
		}
		last, err := f.ownChanges(ctx)
		if err != nil {
			return fmt.Errorf("read the last changes: %w", err)
		}
		if changes, err = source.OpenStream(ctx, f.source, following.Source, next, last, f.newSpool(), f.Logger); err != nil {
			return err
		}
	}
	defer changes.Close()
	f.changes.Store(changes)
	defer f.changes.Store(nil)
	f.Logger.Info("following the source", zap.Stringer("cluster", following.Source), zap.Int64("revision", int64(f.Node.Applied().Revision)))
	var beside sync.WaitGroup
	defer beside.Wait()
	defer cancel()
	failed := make(chan error, 6)
	if err := f.endAttempt(ctx, following); err != nil {
		return err
	}
	beside.Go(func() { failed <- f.poll(ctx, changes, following) })
	beside.Go(func() { failed <- f.pollUsers(ctx, func() error { return f.syncPermissions(ctx, following, nil) }) })
	beside.Go(func() { failed <- f.pollUsers(ctx, func() error { return f.syncPasswords(ctx, following, false) }) })
	beside.Go(func() { failed <- f.verifyAfterReconnect(ctx, changes, following) })
	beside.Go(func() { failed <- f.replay(ctx, changes, following.Epoch) })
	beside.Go(func() { failed <- f.awaitEnd(ctx, following.Epoch) })
	return <-failed
}

// awaitEnd returns when the cluster has stopped following, or follows anew with another epoch.
func (f *Follower) awaitEnd(ctx context.Context, epoch uint64) error {
	_, err := f.Node.AwaitFollowing(ctx, func(now *machine.Following) bool { return now.State != machine.Follows || now.Epoch != epoch })
	if err != nil {
		return err
	}
	return machine.ErrEpoch
}

// markBroken records in the cluster that it can no longer become equal to the source.
func (f *Follower) markBroken(ctx context.Context, following *machine.Following, reason string) {
	f.Logger.Error("this cluster can no longer follow the source; make a new copy", zap.String("reason", reason))
	reason = reason[:min(len(reason), command.MaxReasonBytes)]
	if err := f.Node.Follow(ctx, &command.Follow{Op: command.FollowBroken, Epoch: following.Epoch, Reason: []byte(reason)}); err != nil && ctx.Err() == nil {
		f.Logger.Warn("could not record that following has stopped; will retry", zap.Error(err))
	}
}

// releaseLeaderState drops what only a following leader needs. In the state Broken it keeps the source's revision.
func (f *Follower) releaseLeaderState(state machine.FollowState, leading bool) {
	if f.copied != nil && state != machine.Follows {
		f.copied.Close()
		f.copied = nil
	}
	if state != machine.Follows {
		f.link.retire(f.link.current(), requestTimeout)
	}
	f.mu.Lock()
	was := f.status
	if f.status = (Status{}); leading && state == machine.Broken {
		f.status.Latest, f.status.Asked = was.Latest, was.Asked
	}
	f.mu.Unlock()
	f.Metrics.reset(state == machine.Broken)
}

// Close closes the connections to the source.
func (f *Follower) Close() {
	f.link.close()
	if f.copied != nil {
		f.copied.Close()
		f.copied = nil
	}
}

// newSpool returns a queue for changes that are not applied yet. It overflows into files in f.Dir.
func (f *Follower) newSpool() *source.Spool {
	return source.NewSpool(source.SpoolOptions{FS: f.FS, Dir: f.Dir, MinFree: f.MinFree})
}

// Copied is a snapshot of the source. The watch that Copy has opened delivers the changes after it.
type Copied struct {
	Path    string // of a snapshot in etcd's format
	Cluster ident.ClusterID
}

// Copy opens a watch and then saves a snapshot of the source in f.Dir. progress is called now and then with
// the bytes that have arrived and the bytes in all.
func (f *Follower) Copy(ctx context.Context, progress func(bytes, of int64)) (c Copied, err error) {
	r, err := f.source.Connect(ctx, true)
	if err != nil {
		return c, err
	}
	defer r.Close()
	asked, cancel := context.WithTimeout(ctx, source.CallTimeout)
	defer cancel()
	if fences, err := r.Fences(asked); err != nil {
		return c, err
	} else if len(fences) > 0 {
		return c, fmt.Errorf("%s has the alarm CORRUPT, with which a cut-over fences it, so its data may be outdated and is not copied: if another cluster has "+
			"taken over, remove --follow, and bring this member's data back or let it join that cluster; otherwise clear the alarm there first", r.Endpoint)
	}
	if f.users.passwords, err = readUsersVersion(asked, r, 1); err != nil { // the epoch of a store that was made as a follower
		return c, err
	}
	latest, err := r.Revision(asked)
	if err != nil {
		return c, err
	}
	if f.copied, err = source.OpenStream(ctx, f.source, r.Cluster, latest+1, nil, f.newSpool(), f.Logger); err != nil {
		return c, err
	}
	// The copy is made while this watch is open.
	f.users.passwords.watches++
	watch, _ := f.copied.OpenWatch()
	f.copied.MarkVerified(watch)
	if err := f.FS.MkdirAll(f.Dir, 0o700); err != nil {
		return c, fmt.Errorf("make a directory for the copy: %w", err)
	}
	c = Copied{Path: f.FS.PathJoin(f.Dir, "source"), Cluster: r.Cluster}
	f.Logger.Info("copying the source", zap.String("from", r.Endpoint), zap.Stringer("cluster", r.Cluster), zap.Int64("revision", int64(latest)))
	return c, r.Snapshot(ctx, f.FS, c.Path, progress)
}

// Random returns the number from which the ids of fences are made. It is not a secret.
func Random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails, according to its documentation
	return max(1, binary.LittleEndian.Uint64(b[:]))
}
