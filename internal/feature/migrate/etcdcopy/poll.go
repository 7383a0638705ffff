package etcdcopy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
)

// The file is an etcd data file that a Copier keeps equal to a cluster. A watch delivers the keys; the rest is polled.

const (
	usersInterval = 3 * time.Second
	proofInterval = 24 * time.Hour
	callTimeout   = 10 * time.Second // for a small question
)

// session keeps the file equal to the cluster from one stream. It is the file as a source.Sink.
type session struct {
	*Copier
	*etcdfile.Live
	changes *source.Stream
	link    *source.Link
	end     context.CancelCauseFunc
	warned  atomic.Pointer[string]        // the last failure that was logged
	checked atomic.Pointer[source.Remote] // the last connection that has passed checkHistory
}

// syncUntilError keeps the file equal to the cluster until the stream or the file fails. Calls that the cluster does
// not answer are retried.
func (k *Copier) syncUntilError(ctx context.Context, changes *source.Stream) error {
	s := &session{Copier: k, Live: k.file, changes: changes, link: source.NewLink(k.Source, true)}
	defer s.link.Close()
	ctx, s.end = context.WithCancelCause(ctx)
	var tasks sync.WaitGroup
	every := func(pause time.Duration, question source.Question, showsFailure bool) {
		tasks.Go(func() {
			for ; ctx.Err() == nil; throttle.Sleep(ctx, pause) {
				if err := s.call(ctx, question); err != nil && showsFailure {
					k.updateStatus(func(status *Status) { status.Error = err.Error() })
				}
			}
		})
	}
	poller := &source.Poller{Sink: s}
	syncLeases := func(ctx context.Context, r *source.Remote) error {
		return poller.SyncLeases(ctx, r, source.RechecksPerPoll)
	}
	every(source.PollInterval, s.measureLag, true)
	every(source.PollInterval, syncLeases, false)
	every(source.PollInterval, poller.SyncCompaction, false)
	every(source.PollInterval, s.verifyHash, false)
	every(usersInterval, s.syncUsers, false)
	s.end(s.write(ctx))
	tasks.Wait()
	return context.Cause(ctx)
}

// call asks a member. It logs a failure, unless that is the last one again.
func (s *session) call(ctx context.Context, question source.Question) error {
	err := s.link.Try(ctx, s.cluster, func(ctx context.Context, r *source.Remote) error {
		if err := s.checkHistory(ctx, r); err != nil {
			return err
		}
		return question(ctx, r)
	})
	if err != nil && ctx.Err() == nil {
		if last := s.warned.Swap(new(err.Error())); last == nil || *last != err.Error() {
			s.Logger.Warn("could not query the cluster; will retry", zap.Error(err))
		}
	}
	return err
}

// checkHistory ends the session unless the member of a new connection continues the file. Otherwise its leases and users
// would get into the file before the watch has noticed that it is of another history (A4).
func (s *session) checkHistory(ctx context.Context, r *source.Remote) error {
	if s.checked.Load() == r {
		return nil
	}
	at, last, err := s.LastChanges(source.LastChanges)
	if err != nil {
		return s.fatal(err)
	}
	if err := r.HasHistory(ctx, at, last); source.NeedsCopy(err) {
		return s.fatal(err)
	} else if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	switch readable, err := r.Readable(ctx, at); {
	case err != nil:
		return err
	case readable:
		s.checked.Store(r)
		return nil
	}
	return s.fatal(source.Broken("the cluster has compacted revision %d, at which the file is", at))
}

// fatal ends the session if err, an error of the file, is not nil. It returns err.
func (s *session) fatal(err error) error {
	if err != nil {
		s.end(err)
	}
	return err
}

// Change implements source.Sink.
func (s *session) Change(ctx context.Context, change command.SourceMetadata) error {
	if change.Compacted > 0 {
		return s.fatal(s.Compact(ctx, change.Compacted))
	}
	return s.fatal(s.ChangeLeases(change.Leases, change.Ended))
}

// Revisions are written in batches of this size, or as many as arrive in this time.
const (
	batchBytes    = 8 << 20
	batchInterval = 50 * time.Millisecond
)

// write appends the revisions that arrive from the watch to the file, in batches and with the leases that they need, until
// something fails.
func (s *session) write(ctx context.Context) error {
	for {
		began := time.Now()
		b, err := s.changes.Spool.Take(ctx, batchBytes)
		if err != nil {
			return err
		}
		if b.Keys >= 0 { // only a batch that may lack deletes comes with a count of keys
			return fmt.Errorf("%w: the source may have left out a delete, as old versions of etcd do", errDiffers)
		}
		events := b.Events()
		granted, err := s.leaseGrants(ctx, slices.DeleteFunc(source.LeasesOf(events), s.HasLease))
		if err != nil {
			return err
		}
		if err := s.Append(events, granted); err != nil {
			return err
		}
		at, _ := s.Revision()
		s.updateStatus(func(status *Status) { status.Revision = at })
		if !throttle.Sleep(ctx, batchInterval-time.Since(began)) {
			return ctx.Err()
		}
	}
}

// endedTTL is the TTL, in seconds, of a lease that ends while its keys are on their way into the file. The
// revision that deletes them is on its way as well.
const endedTTL = 1

// leaseGrants asks the cluster for the TTLs of leases, and retries until a member answers. The result has each id with endedTTL,
// followed by the real grants of those that still exist; applied in order, these replace the former.
func (s *session) leaseGrants(ctx context.Context, ids []ident.LeaseID) (granted []command.LeaseGrant, _ error) {
	var live []command.LeaseGrant
	ask := func(ctx context.Context, r *source.Remote) (err error) {
		live, err = r.Granted(ctx, ids)
		return err
	}
	for len(ids) > 0 && s.call(ctx, ask) != nil {
		if !throttle.Sleep(ctx, leastPause) {
			return nil, ctx.Err()
		}
	}
	for _, id := range ids {
		granted = append(granted, command.LeaseGrant{ID: id, TTL: endedTTL})
	}
	return append(granted, live...), nil // the later grant of a lease counts
}

// measureLag records how far the file is behind the cluster, and moves a stalled watch to another member.
func (s *session) measureLag(ctx context.Context, r *source.Remote) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	latest, err := r.Revision(ctx)
	if err == nil {
		s.changes.ReopenIfStalled(latest)
		s.recordLatest(latest)
	}
	return err
}

// syncUsers takes over the users and roles if they have changed. The API does not tell the hashes of
// passwords, so a snapshot is read for them.
func (s *session) syncUsers(ctx context.Context, r *source.Remote) error {
	enabled, revision, err := s.AuthRevision()
	if err != nil {
		return s.fatal(err)
	}
	asked, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if nowEnabled, now, err := r.AuthStatus(asked); err != nil || nowEnabled == enabled && now == revision {
		return err
	}
	return s.withSnapshot(ctx, r, "users", func(f *etcdfile.File, _ string) error {
		s.Logger.Info("copying the users and roles")
		return s.fatal(s.ReplaceUsers(f))
	})
}

// verifyHash compares the file's HashKV with the cluster's, at first and then once in proofInterval. A difference ends the
// session. If the cluster has no hash for the file's revision at the moment, the next call tries again.
func (s *session) verifyHash(ctx context.Context, r *source.Remote) error {
	if time.Since(s.proved) < proofInterval {
		return nil
	}
	var at ident.Revision
	var want *source.Hash
	var unanswered error
	hash, err := s.Hash(ctx, func(latest ident.Revision) (ident.Revision, error) {
		at = latest
		if _, unanswered = r.Revision(ctx); unanswered == nil { // the member has the revision when this returns
			want, unanswered = r.Hash(ctx, latest)
		}
		if want == nil {
			return 0, errNoHash
		}
		return want.Compacted, nil
	})
	switch {
	case errors.Is(err, errNoHash):
		return unanswered
	case err != nil:
		return s.fatal(err)
	case hash != want.Sum && !want.Unordered:
		return s.fatal(fmt.Errorf("%w at revision %d: its hash is %08x, and that of the cluster %08x", errDiffers, at, hash, want.Sum))
	}
	if err := s.endHold(); err != nil {
		return err
	}
	s.proved = time.Now()
	s.Logger.Info("the file is equal to the cluster", zap.Int64("revision", int64(at)), zap.String("hash", fmt.Sprintf("%08x", hash)))
	s.updateStatus(func(status *Status) { status.ProvedAt = s.proved })
	return nil
}

// errNoHash means that the cluster has no hash for a revision: it is compacted there, or nobody answers.
var errNoHash = errors.New("no hash at the moment")
