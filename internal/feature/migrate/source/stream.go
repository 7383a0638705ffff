package source

import (
	"cmp"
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

	watch        atomic.Pointer[Watch] // the one that is open, or nil
	received     atomic.Int64          // the last revision that has arrived
	arrived      atomic.Int64          // when the last message came, in Unix nanoseconds
	stallTimeout atomic.Int64          // how long none may come before another member is tried, in nanoseconds
	end          context.CancelFunc
	running      sync.WaitGroup
}

// OpenStream opens a watch for the revisions from next on, and goes on reading until it is closed. last are
// changes before next, which the source must have.
func OpenStream(ctx context.Context, s *Source, cluster ident.ClusterID, next ident.Revision, last []*mvccpb.Event, spool SpoolOptions) (*Stream, error) {
	f := &Stream{source: s, Cluster: cluster, Spool: NewSpool(spool), log: s.o.Logger, next: next, last: last}
	f.recordArrival(next - 1)
	if err := f.open(ctx); err != nil {
		return nil, err
	}
	ctx, f.end = context.WithCancel(context.Background())
	f.running.Go(func() { f.Spool.Fail(f.run(ctx)) })
	return f, nil
}

// Close ends the stream and removes what the spool has.
func (f *Stream) Close() {
	f.end()
	f.running.Wait()
	if err := f.Spool.Close(); err != nil {
		f.log.Warn("could not remove the spooled changes", zap.Error(err))
	}
}

// Watch returns the watch that is open, or nil.
func (f *Stream) Watch() *Watch { return f.watch.Load() }

// open connects to a member and opens a watch there, which lives as long as the connection.
func (f *Stream) open(ctx context.Context) (err error) {
	r, err := f.source.ConnectToCluster(ctx, f.Cluster, false)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, r.Close)()
	r.CloseIfFrozen(nil)
	var w *Watch
	if err = r.HasHistory(ctx, f.next-1, f.last); err == nil {
		w, err = r.Watch(r.open, f.next)
	}
	if err != nil {
		r.Close()
		return err
	}
	f.source.watches.Add(1)
	f.source.following.Store(r)
	f.watch.Store(w)
	return nil
}

// run reads the open watch, and opens another one with backoff after each failure. It returns when ctx ends or a
// retry cannot help.
func (f *Stream) run(ctx context.Context) error {
	for pause := MinBackoff; ; {
		before, opened := f.next, time.Now()
		err := f.read(ctx)
		if f.next != before || time.Since(opened) > MaxBackoff {
			pause = MinBackoff
		}
		for first := true; err != nil; err, first = f.open(ctx), false {
			if final := cmp.Or(ctx.Err(), asBroken(err)); final != nil {
				return final
			}
			if first {
				f.log.Warn("the connection to the source is lost; will retry", zap.Error(err))
			}
			throttle.Sleep(ctx, pause)
			pause = min(2*pause, MaxBackoff)
		}
		f.log.Info("connected to the source again", zap.String("endpoint", f.Watch().remote.Endpoint))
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

// watchBufferBytes is how much of a watch may wait for the check for deletes. One call to the source checks all
// that has arrived during the previous call.
const watchBufferBytes = 32 << 20

// read moves revisions from the open watch into the spool until that fails, and closes the watch. They pass a check
// for deletes that old versions of etcd leave out.
func (f *Stream) read(ctx context.Context) error {
	w, unchecked := f.Watch(), NewSpool(SpoolOptions{MemoryBytes: watchBufferBytes})
	var receiving sync.WaitGroup
	defer receiving.Wait()
	defer w.remote.Close()
	defer context.AfterFunc(ctx, w.remote.Close)()
	defer f.watch.Store(nil)
	receiving.Go(func() { unchecked.Fail(f.receive(w, unchecked)) })
	checker := NewDeleteChecker(w.remote)
	for {
		arrived, err := unchecked.Take(ctx, watchBufferBytes)
		if err != nil {
			return err
		}
		batches, err := checker.Add(ctx, arrived.Revisions)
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

// receive puts the revisions of a watch into a spool until either fails.
func (f *Stream) receive(w *Watch, to *Spool) error {
	w.onMessage = func() { f.arrived.Store(time.Now().UnixNano()) }
	for {
		revisions, err := w.Next()
		if err != nil {
			return err
		}
		f.recordArrival(revisions[len(revisions)-1].Number)
		if err := to.Put(w.remote.open, Batch{revisions, -1}); err != nil {
			return err
		}
	}
}

// recordArrival records that the revisions up to last have arrived.
func (f *Stream) recordArrival(last ident.Revision) {
	f.received.Store(int64(last))
	f.arrived.Store(time.Now().UnixNano())
	f.stallTimeout.Store(int64(stallTimeout))
}

// stallTimeout is how long nothing may arrive at first although the source has changes. Each time it is twice as
// long, up to maxStallTimeout: a member may need a while before it sends a revision with millions of changes.
const (
	stallTimeout    = 5 * time.Second
	maxStallTimeout = 10 * time.Minute
)

// ReopenIfStalled opens the watch at another member if this one sends nothing although the source is at latest.
func (f *Stream) ReopenIfStalled(latest ident.Revision) {
	w, timeout := f.Watch(), time.Duration(f.stallTimeout.Load())
	if w != nil && int64(latest) > f.received.Load() && time.Since(time.Unix(0, f.arrived.Load())) > timeout {
		f.arrived.Store(time.Now().UnixNano())
		f.stallTimeout.Store(int64(min(2*timeout, maxStallTimeout)))
		w.remote.Close()
	}
}

// NeedsCopy reports whether an error means that only a new copy can become equal to the source.
func NeedsCopy(err error) bool {
	_, ok := errors.AsType[*BrokenError](err)
	return ok
}

// WatchCount returns how many watches the Streams of this source have opened.
func (s *Source) WatchCount() int64 { return s.watches.Load() }
