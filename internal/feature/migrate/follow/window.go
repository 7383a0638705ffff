package follow

import (
	"cmp"
	"context"
	"errors"
	"time"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// Limits of the commands that are under way at a time. They keep the log busy; more would only wait.
const (
	windowCount = 2048
	windowBytes = 8 << 20
)

// window proposes revisions one after another, without waiting for those before. The machine refuses a
// revision if the one before it is missing. So after any failure the window waits until the result of all
// is known, and proposes again what the store does not have. One goroutine owns it.
type window struct {
	node    replayer
	results chan error // of the commands that were sent; it has room for all

	sent   []sent // in order; the first ones may be applied already
	bytes  int64
	flying int   // commands whose result was not taken from results
	failed error // why the window has to begin again
}

// replayer is a member as a window needs it; see proposer.
type replayer interface {
	ClusterTime() (elapsed uint64, leading bool)
	Applied() store.Applied
	Replay(r *command.Replay, decided func(machine.Reply, error))
}

// sent is a command of a window.
type sent struct {
	replay *command.Replay
	size   int64
}

func newWindow(n replayer) *window { return &window{node: n, results: make(chan error, windowCount)} }

// propose proposes a revision of about size bytes when there is room for it.
func (w *window) propose(ctx context.Context, r *command.Replay, size int64) error {
	if err := w.await(ctx, func() bool { return max(len(w.sent), w.flying) < windowCount && w.bytes < windowBytes }); err != nil {
		return err
	}
	w.sent, w.bytes = append(w.sent, sent{r, size}), w.bytes+size
	w.send(r)
	return nil
}

// send proposes r and counts it as in flight until its result is recorded.
func (w *window) send(r *command.Replay) {
	w.flying++
	w.node.Replay(r, func(reply machine.Reply, err error) {
		if err == nil {
			err = reply.Err
			reply.Release()
		}
		w.results <- err
	})
}

func (w *window) record(result error) { w.flying, w.failed = w.flying-1, cmp.Or(w.failed, result) }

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
		case result := <-w.results:
			w.record(result)
		}
	}
}

// drain returns when the store has all revisions that were proposed.
func (w *window) drain(ctx context.Context) error {
	return w.await(ctx, func() bool { return len(w.sent) == 0 })
}

// await waits until done returns true. After a failure it proposes again what is missing. The error is that of ctx,
// or a refusal that another attempt would not change.
func (w *window) await(ctx context.Context, done func() bool) error {
	for {
		for len(w.results) > 0 {
			w.record(<-w.results)
		}
		for applied := w.node.Applied().Revision; len(w.sent) > 0 && w.sent[0].replay.Revision <= applied; w.sent = w.sent[1:] {
			w.bytes -= w.sent[0].size
			w.sent[0] = sent{}
		}
		switch {
		case w.failed == nil && done():
			return nil
		case w.failed != nil && w.flying == 0:
			if err := w.resend(ctx); err != nil {
				return err
			}
			continue
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case result := <-w.results:
			w.record(result)
		}
	}
}

// resend proposes again all that the store lacks, unless that cannot help.
func (w *window) resend(ctx context.Context) error {
	switch _, leading := w.node.ClusterTime(); {
	case !leading:
		return errNotLeading
	case source.Is(w.failed, final...):
		return w.failed
	case !throttle.Sleep(ctx, retryPause):
		return ctx.Err()
	}
	w.failed = nil
	for _, s := range w.sent {
		w.send(s.replay)
	}
	return nil
}

// retryPause is how long a window waits after a failure.
const retryPause = 20 * time.Millisecond

// final are refusals that another attempt of the window does not change. A lease may have ended before the
// revision that names it; then the follower grants it again.
var final = []error{machine.ErrEpoch, machine.ErrDiffers, machine.ErrLeaseNotFound, command.ErrReplay}

// errNotLeading means that another member leads, and follows the source from there on.
var errNotLeading = errors.New("this member is not the leader")
