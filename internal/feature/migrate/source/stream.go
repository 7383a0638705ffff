package source

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.uber.org/zap"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
)

// BrokenError says why the store can no longer become equal to the source. A new copy is needed.
type BrokenError struct{ Reason string }

func (e *BrokenError) Error() string { return e.Reason }

// Broken returns a BrokenError.
func Broken(format string, args ...any) error { return &BrokenError{fmt.Sprintf(format, args...)} }

// The pauses between two attempts to reach the source.
const (
	MinBackoff = 50 * time.Millisecond
	MaxBackoff = 2 * time.Second
)

// Stream reads the changes of the source into a Spool, from one member after another. It ends with its
// context, or when the source cannot tell what comes next; the Spool then has a BrokenError.
type Stream struct {
	source  *Source
	Cluster ident.ClusterID // of the source
	Spool   *Spool
	log     *zap.Logger
	next    ident.Revision  // the first one that the spool does not have
	last    []*mvccpb.Event // the changes before next

	// Watches have numbers from 1, which no other stream of the process has.
	watch    atomic.Int64 // the one that is open, or 0
	openedAt atomic.Int64 // the last revision that came before it
	verified atomic.Int64 // the last one after whose opening all keys were equal

	received     atomic.Int64 // the last revision that has arrived
	arrived      atomic.Int64 // when the last message came, in Unix nanoseconds
	stallTimeout atomic.Int64 // how long none may come before another member is tried, in nanoseconds
	reopen       chan struct{}
	end          context.CancelFunc
	ended        chan struct{}
}

// watches counts the watches of all streams.
var watches atomic.Int64

// MarkVerified records that all keys were equal to the source's after this watch was opened. Each watch needs that
// anew, because the source may have been restored from a backup in between.
func (f *Stream) MarkVerified(watch int64) {
	if watch == f.watch.Load() {
		f.verified.Store(watch)
	}
}

// IsVerified reports whether no comparison of keys is due: no watch is open, or MarkVerified was called for it.
func (f *Stream) IsVerified() bool {
	watch := f.watch.Load()
	return watch == 0 || watch == f.verified.Load()
}

// OpenStream opens a watch for the revisions from next on, and goes on reading until it is closed. last are
// changes before next, which the source must have.
func OpenStream(ctx context.Context, s *Source, cluster ident.ClusterID, next ident.Revision, last []*mvccpb.Event, spool *Spool, log *zap.Logger) (*Stream, error) {
	f := &Stream{source: s, Cluster: cluster, Spool: spool, log: log, next: next, last: last, reopen: make(chan struct{}, 1), ended: make(chan struct{})}
	f.received.Store(int64(next - 1))
	f.arrived.Store(time.Now().UnixNano())
	f.stallTimeout.Store(int64(stallTimeout))
	running, end := context.WithCancel(context.Background())
	f.end = end
	r, w, stop, err := f.open(ctx, running)
	if err != nil {
		end()
		return nil, err
	}
	go f.run(running, r, w, stop)
	return f, nil
}

// Close ends the stream and removes what the spool has.
func (f *Stream) Close() {
	f.end()
	<-f.ended
	if err := f.Spool.Close(); err != nil {
		f.log.Warn("could not remove the spooled changes", zap.Error(err))
	}
}

// open connects to a member and opens a watch there, which lives as long as running.
func (f *Stream) open(ctx, running context.Context) (*Remote, *Watch, context.CancelFunc, error) {
	r, err := f.source.Connect(ctx, false)
	if err != nil {
		return nil, nil, nil, err
	}
	fail := func(err error) (*Remote, *Watch, context.CancelFunc, error) {
		r.Close()
		return nil, nil, nil, err
	}
	if r.Cluster != f.Cluster {
		return fail(Broken("%s belongs to the cluster %v, and not to %v, which this one follows", r.Endpoint, r.Cluster, f.Cluster))
	}
	r.CloseIfFrozen(nil)
	asked, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	latest, err := r.Revision(asked)
	if err != nil {
		return fail(err)
	}
	if latest < f.next-1 {
		return fail(Broken("the source is at revision %d, and was at revision %d before: it was restored from a backup", latest, f.next-1))
	}
	if err := r.hasChanges(asked, f.last); err != nil {
		return fail(err)
	}
	watching, stop := context.WithCancel(running)
	w, err := r.Watch(watching, f.next)
	if err != nil {
		stop()
		return fail(err)
	}
	f.source.watches.Add(1)
	f.openedAt.Store(int64(f.next - 1))
	f.watch.Store(watches.Add(1))
	return r, w, stop, nil
}

// run reads the watch w at the member r, and reconnects with backoff after each failure. It fails the spool
// when ctx ends or a retry cannot help.
func (f *Stream) run(ctx context.Context, r *Remote, w *Watch, stop context.CancelFunc) {
	defer close(f.ended)
	pause, logged := MinBackoff, false
	for {
		before, opened := f.next, time.Now()
		err := f.read(ctx, r, w, stop)
		f.watch.Store(0)
		stop()
		r.Close()
		for {
			if ctx.Err() != nil {
				f.Spool.Fail(ctx.Err())
				return
			}
			if is := asBroken(err); is != nil {
				f.Spool.Fail(is)
				return
			}
			if f.next != before || time.Since(opened) > MaxBackoff && !logged {
				before, pause = f.next, MinBackoff
			}
			if !logged {
				logged = true
				f.log.Warn("the connection to the source is lost; will retry", zap.Error(err))
			}
			throttle.Sleep(ctx, pause)
			pause = min(2*pause, MaxBackoff)
			if r, w, stop, err = f.open(ctx, ctx); err == nil {
				f.log.Info("connected to the source again", zap.String("endpoint", r.Endpoint))
				logged = false
				break
			}
		}
	}
}

// asBroken returns err as a BrokenError if another attempt cannot help, or else nil.
func asBroken(err error) error {
	if b, ok := errors.AsType[*BrokenError](err); ok {
		return b
	}
	if _, ok := errors.AsType[*CompactedError](err); ok || errors.Is(err, ErrGap) {
		return &BrokenError{err.Error()}
	}
	return nil
}

// read moves revisions from the watch w at member r into the spool until that fails. They pass a check for deletes that
// old versions of etcd leave out. stop ends the watch.
func (f *Stream) read(ctx context.Context, r *Remote, w *Watch, stop context.CancelFunc) error {
	watched := make(chan struct{})
	defer close(watched)
	go func() {
		select {
		case <-f.reopen:
			stop()
		case <-watched:
		}
	}()
	in := newWatchBuffer()
	var filling sync.WaitGroup
	defer filling.Wait()
	defer stop()
	filling.Go(func() {
		w.onMessage = func() { f.arrived.Store(time.Now().UnixNano()) }
		in.fill(ctx, w, func(last Revision) {
			f.received.Store(int64(last.Number))
			f.stallTimeout.Store(int64(stallTimeout))
		})
	})
	sieve := NewDeleteChecker(r)
	for {
		revisions, err := in.take(ctx)
		if err != nil {
			return err
		}
		batches, err := sieve.Add(ctx, revisions)
		if err != nil {
			return err
		}
		for _, b := range batches {
			if err := f.Spool.Put(ctx, b); err != nil {
				return err
			}
			f.next, f.last = b.Revisions[len(b.Revisions)-1].Number+1, withChanges(f.last, b.Revisions)
		}
	}
}

// stallTimeout is how long nothing may arrive at first although the source has changes. Each time it is twice as
// long, up to maxStallTimeout: a member may need a while before it sends a revision with millions of changes.
const (
	stallTimeout    = 5 * time.Second
	maxStallTimeout = 10 * time.Minute
)

// ReopenIfStalled opens the watch at another member if this one sends nothing although the source is at latest.
func (f *Stream) ReopenIfStalled(latest ident.Revision) {
	timeout := time.Duration(f.stallTimeout.Load())
	if int64(latest) > f.received.Load() && time.Since(time.Unix(0, f.arrived.Load())) > timeout {
		f.arrived.Store(time.Now().UnixNano())
		f.stallTimeout.Store(int64(min(2*timeout, maxStallTimeout)))
		notify(f.reopen)
	}
}

// NeedsCopy reports whether an error means that only a new copy can become equal to the source.
func NeedsCopy(err error) bool {
	_, ok := errors.AsType[*BrokenError](err)
	return ok
}

// WatchCount returns how many watches the Streams of this source have opened.
func (s *Source) WatchCount() int64 { return s.watches.Load() }

// OpenWatch returns the number of the open watch, or 0, and the last revision that came before it.
func (f *Stream) OpenWatch() (watch int64, after ident.Revision) {
	return f.watch.Load(), ident.Revision(f.openedAt.Load())
}

// VerifiedWatch returns the number of the open watch if MarkVerified was called for it, or else 0.
func (f *Stream) VerifiedWatch() int64 {
	if watch := f.watch.Load(); watch == f.verified.Load() {
		return watch
	}
	return 0
}

// Waiting returns how many revisions the spool has.
func (f *Stream) Waiting() int64 {
	revisions, _ := f.Spool.Held()
	return revisions
}
