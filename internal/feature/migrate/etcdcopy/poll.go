package etcdcopy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
)

// The file is an etcd data file that a Copier keeps equal to a cluster. A watch delivers the keys; the rest is polled.

// The intervals at which the cluster is asked for what a watch does not deliver.
const (
	metadataInterval = time.Second
	usersInterval    = 3 * time.Second
	proofInterval    = 24 * time.Hour
	callTimeout      = 10 * time.Second // for a small question
)

// syncUntilError keeps the file equal to the cluster until something fails.
func (k *Copier) syncUntilError(ctx context.Context, changes *source.Stream) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l := &sharedConn{source: k.Source, log: k.Logger}
	defer l.close()
	var duties sync.WaitGroup
	defer duties.Wait()
	defer cancel(nil)
	duties.Go(func() { cancel(k.write(ctx, changes, l)) })
	// An error of one task ends all. Calls that the cluster does not answer are retried.
	every := func(pause time.Duration, duty func(context.Context, *sharedConn) error) {
		duties.Go(func() {
			for ctx.Err() == nil {
				if err := duty(ctx, l); err != nil {
					cancel(err)
				}
				throttle.Sleep(ctx, pause)
			}
		})
	}
	every(metadataInterval, func(ctx context.Context, l *sharedConn) error { return k.measureLag(ctx, l, changes) })
	var beside leases
	every(metadataInterval, func(ctx context.Context, l *sharedConn) error { return beside.sync(ctx, k, l) })
	every(metadataInterval, k.compact)
	every(usersInterval, k.syncUsers)
	every(metadataInterval, k.verifyHash)
	<-ctx.Done()
	return context.Cause(ctx)
}

// measureLag records how far the file is behind the cluster, and moves a stalled watch to another member.
func (k *Copier) measureLag(ctx context.Context, l *sharedConn, changes *source.Stream) error {
	var latest ident.Revision
	asked, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := l.call(asked, func(r *source.Remote) (err error) { latest, err = r.Revision(asked); return err }); err != nil {
		k.updateStatus(func(s *Status) { s.Error = err.Error() })
		return nil
	}
	changes.ReopenIfStalled(latest)
	k.recordLatest(latest)
	return nil
}

// leases are the leases of the file that the cluster no longer has.
type leases struct {
	gone map[ident.LeaseID]ident.Revision // with the revision at which they were missing first
}

// sync adds the leases that are new at the cluster, and removes those that have ended.
func (s *leases) sync(ctx context.Context, k *Copier, l *sharedConn) error {
	had := k.file.Leases()
	var granted []command.LeaseGrant
	var latest ident.Revision
	err := l.call(ctx, func(r *source.Remote) error {
		there, err := r.Leases(ctx)
		if err != nil {
			return err
		}
		if latest, err = r.Revision(ctx); err != nil {
			return err
		}
		var unknown []ident.LeaseID
		for _, id := range there {
			if _, ok := had[id]; !ok {
				unknown = append(unknown, id)
			}
			delete(had, id)
		}
		granted, err = r.Granted(ctx, unknown)
		return err
	})
	if err != nil {
		return nil
	}
	// A lease ends with the revision that deletes its keys, which may still be on its way.
	at, _ := k.file.Revision()
	gone := map[ident.LeaseID]ident.Revision{}
	var ended []ident.LeaseID
	for id := range had {
		since, known := s.gone[id]
		if !known {
			since = latest
		}
		if at >= since {
			ended = append(ended, id)
		} else {
			gone[id] = since
		}
	}
	s.gone = gone
	return k.file.ChangeLeases(granted, ended)
}

// compact compacts the file as far as the cluster is.
func (k *Copier) compact(ctx context.Context, l *sharedConn) error {
	latest, known := k.file.Revision()
	var compacted ident.Revision
	if l.call(ctx, func(r *source.Remote) (err error) { compacted, err = r.Compacted(ctx, known); return err }) != nil {
		return nil
	}
	if compacted = min(compacted, latest); compacted <= max(known, 1) {
		return nil
	}
	return k.file.Compact(ctx, compacted)
}

// syncUsers takes over the users and roles if they have changed. The API does not tell the hashes of
// passwords, so a snapshot is read for them.
func (k *Copier) syncUsers(ctx context.Context, l *sharedConn) error {
	enabled, revision, err := k.file.AuthRevision()
	if err != nil {
		return err
	}
	same := true
	asked, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = l.call(asked, func(r *source.Remote) error {
		nowEnabled, now, err := r.AuthStatus(asked)
		same = nowEnabled == enabled && now == revision
		return err
	})
	if err != nil || same {
		return nil
	}
	var path string
	if l.call(ctx, func(r *source.Remote) (err error) { path, err = k.snapshot(ctx, r, "users"); return err }) != nil {
		return nil
	}
	defer func() { _ = os.Remove(path) }() // Open has deleted it otherwise
	f, err := etcdfile.Open(path, etcdfile.OpenOptions{SkipChecksum: true})
	if err != nil {
		return err
	}
	k.Logger.Info("copying the users and roles")
	return errors.Join(k.file.ReplaceUsers(f), f.Close())
}

// errNoHash means that the cluster has no hash for a revision: it is compacted there, or nobody answers.
var errNoHash = errors.New("no hash at the moment")

// verifyHash compares the hash of all keys in the file with that of the cluster, if that is due.
func (k *Copier) verifyHash(ctx context.Context, l *sharedConn) error {
	if time.Since(k.proved) < proofInterval {
		return nil
	}
	var at ident.Revision
	var want *source.Hash
	hash, err := k.file.Hash(ctx, func(latest ident.Revision) (ident.Revision, error) {
		at = latest
		err := l.call(ctx, func(r *source.Remote) (err error) {
			if _, err = r.Revision(ctx); err == nil { // the member has the revision when this returns
				want, err = r.Hash(ctx, latest)
			}
			return err
		})
		if err != nil || want == nil {
			return 0, errNoHash
		}
		return want.Compacted, nil
	})
	if errors.Is(err, errNoHash) {
		return nil
	}
	if err != nil {
		return err
	}
	if hash != want.Sum && !want.Unordered {
		return fmt.Errorf("%w at revision %d: its hash is %08x, and that of the cluster %08x", errDiffers, at, hash, want.Sum)
	}
	k.proved = time.Now()
	k.Logger.Info("the file is equal to the cluster", zap.Int64("revision", int64(at)), zap.String("hash", fmt.Sprintf("%08x", hash)))
	k.updateStatus(func(s *Status) { s.Proved, s.ProvedAt = at, k.proved })
	return nil
}
