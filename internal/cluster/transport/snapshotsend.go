package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/wakeup"
)

// SendSnapshot sends a snapshot to the member in its message, and then closes the snapshot. It returns at once.
// Handler.SnapshotSent is called at the end of the transfer, with ErrBusy if another transfer to the member is running.
// After Close, the snapshot is closed and SnapshotSent is not called.
func (t *Transport) SendSnapshot(src Source) {
	to := ident.MemberID(src.Message().GetTo())
	p := t.peer(to)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed {
		_ = src.Close()
		return
	}
	t.work.Go(func() {
		err := t.sendSnapshot(p, src)
		if closeErr := src.Close(); closeErr != nil {
			t.log.Warn("closing a snapshot that was sent failed", zap.Stringer("peer-id", to), zap.Error(closeErr))
		}
		if t.ctx.Err() == nil {
			t.handler.SnapshotSent(to, err)
		}
	})
}

// sendSnapshot sends one snapshot at a time to a peer, and records the result in metrics and the log.
func (t *Transport) sendSnapshot(p *peer, src Source) error {
	if p == nil {
		return fmt.Errorf("send a snapshot: %w", ErrUnknownPeer)
	}
	if p.sending.Swap(true) {
		return fmt.Errorf("send a snapshot to member %v: another one is on its way: %w", p.id, ErrBusy)
	}
	defer p.sending.Store(false)
	p.metrics.snapshotsSending.WithLabelValues().Inc()
	defer p.metrics.snapshotsSending.WithLabelValues().Dec()
	s := &snapshotSender{t: t, p: p, src: src, started: time.Now(), moved: make(chan struct{}, 1)}
	t.log.Info("sending a snapshot", zap.Stringer("peer-id", p.id), zap.Uint64("snapshot", src.ID()), zap.Int64("bytes", src.Size()))
	err := s.run(p.ctx)
	took := time.Since(s.started)
	if err != nil {
		p.metrics.snapshotsUnsent.WithLabelValues().Inc()
		t.log.Warn("a snapshot could not be sent", zap.Stringer("peer-id", p.id), zap.Uint64("snapshot", src.ID()), zap.Error(err))
		return fmt.Errorf("send a snapshot to member %v: %w", p.id, err)
	}
	p.metrics.snapshotsSent.WithLabelValues().Inc()
	p.metrics.snapshotSendSeconds.WithLabelValues().Observe(took.Seconds())
	t.log.Info("a snapshot was sent", zap.Stringer("peer-id", p.id), zap.Uint64("snapshot", src.ID()),
		zap.Int("chunks", len(s.chunks)), zap.Duration("took", took))
	return nil
}

// snapshotSender is the transfer of one snapshot, over one or more connections.
type snapshotSender struct {
	t       *Transport
	p       *peer
	src     Source
	started time.Time

	chunks  []sentChunk // the chunks that were read so far, by number
	buffer  []byte
	moved   chan struct{} // signals that arrived has grown
	arrived atomic.Uint64 // number of chunks that the receiver has; never decreases; only readReplies writes it
}

// errFinal ends a transfer, because another attempt would fail in the same way.
type errFinal struct{ error }

func (e errFinal) Unwrap() error { return e.error }

// run makes attempts until the snapshot has arrived, or until too many in a row have made no progress.
func (s *snapshotSender) run(ctx context.Context) error {
	limits := s.t.limits
	pause := newBackoff(limits.MinBackoff, limits.MaxBackoff)
	for failures := 0; ; {
		before := s.arrived.Load()
		err := s.attempt(ctx)
		if err == nil {
			return nil
		}
		if final := (errFinal{}); errors.As(err, &final) {
			return final.error
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the member is no longer a peer of this one: %w", ErrUnknownPeer)
		}
		if s.arrived.Load() > before {
			failures = 0
			pause.reset()
		}
		if failures++; failures >= limits.SnapshotAttempts {
			return fmt.Errorf("given up after %d attempts in a row without progress: %w", failures, err)
		}
		s.t.log.Info("a snapshot transfer was interrupted; trying again", zap.Stringer("peer-id", s.p.id),
			zap.Uint64("chunks", s.arrived.Load()), zap.Error(err))
		throttle.Sleep(ctx, pause.next())
	}
}

// maxAhead limits the chunks that the receiver has not confirmed. Chunks that only name data which the receiver already
// has are small, so many would fit on the way. But a Source can produce only a limited number of chunks again.
const maxAhead = 256

// throttle waits until chunk n may be sent.
func (s *snapshotSender) throttle(ctx context.Context, n uint64) error {
	for n >= s.arrived.Load()+maxAhead {
		select {
		case <-s.moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// attempt opens a connection and sends the chunks that the receiver does not have.
func (s *snapshotSender) attempt(ctx context.Context) error {
	announced, err := offer{s.src.ID(), uint64(max(s.src.Size(), 0)), s.src.Message()}.encode()
	if err != nil {
		return errFinal{err}
	}
	conn, h, err := s.t.dial(ctx, s.p.id, s.p.urls(), ClassSnapshot)
	if err != nil {
		return err
	}
	s.p.setHello(h)
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	// A mutex would stop the virtual time of tests while a keep-alive waits behind a blocked write.
	writing := make(chan struct{}, 1)
	write := func(frame []byte) error { // without a deadline: the receiver may read slowly as long as its frames arrive
		writing <- struct{}{}
		defer func() { <-writing }()
		n, err := conn.Write(frame)
		s.p.metrics.sentBytes.Add(float64(n))
		return err
	}
	answers := make(chan snapshotAnswer, 1)
	attempt, cancel := context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	helpers.Go(func() { cancel(s.readReplies(conn, answers)) })
	helpers.Go(func() { sendKeepAlives(attempt, s.t.limits.ProbeInterval, write) })
	defer helpers.Wait()
	defer conn.Close()
	defer cancel(nil)
	return s.sendChunks(attempt, write, announced, answers)
}

// snapshotAnswer is the receiver's first answer: the next chunk that it wants and the first one
// that it wanted in this transfer, or that it already has the snapshot.
type snapshotAnswer struct {
	first, next uint64
	done        bool
}

// readReplies reads the receiver's frames during a snapshot transfer, and records how many chunks it has. The
// first answer, which says where to begin, goes to answers. It returns errDone when the snapshot has arrived,
// nil if the receiver had it already, or why the connection has ended.
func (s *snapshotSender) readReplies(conn net.Conn, answers chan<- snapshotAnswer) error {
	r := newFrameReader(conn, maxControlBytes, 3*s.t.limits.DeadAfter, func(n int) { s.p.metrics.receivedBytes.Add(float64(n)) })
	started := false
	for {
		frameKind, body, err := r.next(true)
		if err != nil {
			_ = conn.Close() // ends a blocked write
			return fmt.Errorf("read from the receiver: %w", err)
		}
		switch frameKind {
		case frameKeepAlive:
		case frameNext:
			var a snapshotAnswer
			if err := decodeNumbers(body, &a.first, &a.next); err != nil {
				return errFinal{err}
			}
			s.arrived.Store(max(s.arrived.Load(), a.next))
			wakeup.Signal(s.moved)
			if !started {
				started = true
				answers <- a
			}
		case frameDone:
			if !started {
				answers <- snapshotAnswer{done: true}
				return nil
			}
			return errDone
		case frameFail:
			return errFinal{fmt.Errorf("the receiver refuses it: %w", &RemoteError{string(body)})}
		case frameBye:
			return errFinal{errors.New("the member was removed")}
		default:
			return errFinal{fmt.Errorf("%w: a frame of the kind %#x on a connection for a snapshot", errFrame, frameKind)}
		}
	}
}

// errReceiverRestarted means that the receiver has lost the transfer. A new transfer finds out which
// chunks it still has.
var errReceiverRestarted = errors.New("the receiver restarted during the transfer; it will be offered a new snapshot")

// errDone means that the receiver has the whole snapshot.
var errDone = errors.New("the snapshot has arrived")

// sendChunks sends the offer of a snapshot (announced), then the chunks from
// the one that the receiver asks for, and then the checksum of the whole. It
// returns nil when the receiver has confirmed that it has the snapshot.
func (s *snapshotSender) sendChunks(ctx context.Context, write func([]byte) error, announced []byte, answers <-chan snapshotAnswer) error {
	had := s.arrived.Load()
	if err := write(announced); err != nil {
		return s.cause(ctx, err)
	}
	var a snapshotAnswer
	select {
	case a = <-answers:
	case <-ctx.Done():
		// The connection may have ended after the answer that the receiver has the snapshot.
		select {
		case a = <-answers:
		default:
			return s.cause(ctx, ctx.Err())
		}
	}
	if a.done {
		return nil
	}
	if a.next < a.first {
		return errFinal{fmt.Errorf("%w: the receiver wants chunk %d after it began at %d", errFrame, a.next, a.first)}
	}
	if a.next < had {
		return errFinal{errReceiverRestarted}
	}
	for n := uint64(0); ; n++ {
		if n < a.next && n < uint64(len(s.chunks)) {
			continue // read and received before
		}
		if err := s.throttle(ctx, n); err != nil {
			return s.cause(ctx, err)
		}
		chunk, err := s.chunk(n)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			if write(failFrame(err)) == nil {
				_ = s.cause(ctx, err) // lets the receiver read the error before the connection closes
			}
			return errFinal{fmt.Errorf("read chunk %d: %w", n, err)}
		}
		if n < a.next {
			continue
		}
		if err := keepPace(ctx, s.t.pace, len(chunk)); err != nil {
			return s.cause(ctx, err)
		}
		s.buffer = appendChunk(s.buffer[:0], n, s.chunks[n].sum, chunk)
		if err := write(s.buffer); err != nil {
			return s.cause(ctx, err)
		}
	}
	if a.first > uint64(len(s.chunks)) {
		return errFinal{fmt.Errorf("%w: the receiver began at chunk %d of %d", errFrame, a.first, len(s.chunks))}
	}
	whole := totalOf(s.chunks[a.first:])
	if err := write(numbersFrame(frameEnd, uint64(len(s.chunks)), whole.bytes, uint64(whole.sum))); err != nil {
		return s.cause(ctx, err)
	}
	<-ctx.Done() // readReplies ends ctx, with the receiver's last answer as the cause
	return s.cause(ctx, ctx.Err())
}

// chunk reads chunk n and records its checksum. It returns an error if a chunk that is read again has changed.
func (s *snapshotSender) chunk(n uint64) ([]byte, error) {
	chunk, err := s.src.Chunk(n)
	if err != nil {
		return nil, err
	}
	if len(chunk) > MaxChunkBytes {
		return nil, fmt.Errorf("a chunk of %d bytes is %w", len(chunk), ErrTooLarge)
	}
	c := sentChunk{codec.Checksum(chunk), uint32(len(chunk))}
	switch {
	case n == uint64(len(s.chunks)):
		s.chunks = append(s.chunks, c)
	case s.chunks[n] != c:
		return nil, fmt.Errorf("it has changed since it was first sent: %w", ErrCorrupt)
	}
	return chunk, nil
}

// cause returns why a transfer ended, and nil if the receiver has the whole snapshot. An answer of
// the receiver explains more than a failed write, so cause waits for one for a while.
func (s *snapshotSender) cause(ctx context.Context, err error) error {
	select {
	case <-ctx.Done():
	case <-time.After(s.t.limits.DeadAfter):
		return err
	}
	cause := context.Cause(ctx)
	if errors.Is(cause, errDone) {
		return nil
	}
	return cause
}

// failFrame returns the frame that tells the other side why a transfer ends, with the text cut to fit.
func failFrame(err error) []byte {
	text := err.Error()
	return frame(frameFail, []byte(text[:min(len(text), maxControlBytes/2)])...)
}

// sendKeepAlives regularly writes frameKeepAlive until ctx ends.
func sendKeepAlives(ctx context.Context, every time.Duration, write func([]byte) error) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			if write(frame(frameKeepAlive)) != nil {
				return
			}
		}
	}
}
