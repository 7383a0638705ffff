package follow

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// Limits of the commands that are under way at a time. They keep the log busy; more would only wait.
const (
	windowCount = 2048
	windowBytes = 8 << 20
)

// window proposes revisions one after another, without waiting for those before. The machine refuses a
// revision if the one before it is missing. So after any failure the window waits until the result of all
// is known, and proposes again what the store does not have.
type window struct {
	node Node

	mu     sync.Mutex
	sent   []sent // in order; the first ones may be applied already
	bytes  int64
	flying int   // commands whose result is not known
	failed error // why the window has to begin again
	moved  chan struct{}
	broke  chan struct{} // like moved, but only after a failure
}

// sent is a command of a window.
type sent struct {
	replay *command.Replay
	size   int64
}

func newWindow(n Node) *window {
	return &window{node: n, moved: make(chan struct{}, 1), broke: make(chan struct{}, 1)}
}

// propose proposes a revision of about size bytes when there is room for it.
func (w *window) propose(ctx context.Context, r *command.Replay, size int64) error {
	if err := w.await(ctx, func() bool { return len(w.sent) < windowCount && w.bytes < windowBytes }); err != nil {
		return err
	}
	w.mu.Lock()
	w.sent, w.bytes = append(w.sent, sent{r, size}), w.bytes+size
	w.mu.Unlock()
	w.send(r)
	return nil
}

// send proposes r and counts it as in flight until decided is called.
func (w *window) send(r *command.Replay) {
	w.mu.Lock()
	w.flying++
	w.mu.Unlock()
	w.node.Replay(r, w.decided)
}

func (w *window) decided(reply machine.Reply, err error) {
	if err == nil {
		err = reply.Err
		reply.Release()
	}
	w.mu.Lock()
	w.flying--
	if err != nil && w.failed == nil {
		w.failed = err
	}
	w.mu.Unlock()
	if err != nil {
		notify(w.broke)
	}
	notify(w.moved)
}

// take waits for the next batch of a Spool. Meanwhile it proposes again what has failed: no other change may
// come for a long time.
func (w *window) take(ctx context.Context, s *source.Spool) (source.Batch, error) {
	for {
		if err := w.await(ctx, func() bool { return true }); err != nil {
			return source.Batch{}, err
		}
		if b, ok, err := s.TryTake(); ok || err != nil {
			return b, err
		}
		select {
		case <-ctx.Done():
			return source.Batch{}, ctx.Err()
		case <-s.Changed():
		case <-w.broke:
		}
	}
}

// drain returns when the store has all revisions that were proposed.
func (w *window) drain(ctx context.Context) error {
	return w.await(ctx, func() bool { return len(w.sent) == 0 })
}

// await waits until done, which is called under the lock, returns true. After a failure it proposes again
// what is missing. The error is that of ctx, or a refusal that another attempt would not change.
func (w *window) await(ctx context.Context, done func() bool) error {
	for {
		applied := w.node.Applied().Revision
		w.mu.Lock()
		for len(w.sent) > 0 && w.sent[0].replay.Revision <= applied {
			w.bytes -= w.sent[0].size
			w.sent[0] = sent{}
			w.sent = w.sent[1:]
		}
		failed, flying := w.failed, w.flying
		ready := failed == nil && done()
		var again []sent
		if failed != nil && flying == 0 {
			w.failed, again = nil, w.sent
		}
		w.mu.Unlock()
		switch {
		case ready:
			return nil
		case failed != nil && flying == 0:
			if _, leading := w.node.ClusterTime(); !leading {
				return errNotLeading
			}
			if slices.ContainsFunc(final, func(refusal error) bool { return errors.Is(failed, refusal) }) {
				return failed
			}
			throttle.Sleep(ctx, retryPause)
			for _, s := range again {
				w.send(s.replay)
			}
			if ctx.Err() == nil {
				continue
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.moved:
		}
	}
}

// retryPause is how long a window waits after a failure.
const retryPause = 20 * time.Millisecond

// final are refusals that another attempt of the window does not change. A lease may have ended before the
// revision that names it; then the follower grants it again.
var final = []error{machine.ErrEpoch, machine.ErrDiffers, machine.ErrLeaseNotFound, command.ErrReplay}

// errNotLeading means that another member leads, and follows the source from there on.
var errNotLeading = errors.New("this member is not the leader")

// notify wakes the receiver of c, unless a wake-up is pending.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
