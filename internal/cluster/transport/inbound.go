package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
)

// inboundKey identifies a connection that a peer has opened. There is at most one for each peer and class.
type inboundKey struct {
	from  ident.MemberID
	class Class
}

// inbound is a connection that a peer has opened.
type inbound struct {
	t          *Transport
	p          *peer
	conn       net.Conn
	class      Class
	canReverse bool          // the peer opens connections for this member on request
	ended      chan struct{} // closed when all frames of the connection have been handled

	// writing is full while a frame is written. A wait for a mutex would stop the virtual time of tests.
	writing chan struct{}
}

// readTimeout returns the read timeout for connections that a peer has opened. The peer probes more
// often than that, and closes the connection itself if it gets no answer.
func (t *Transport) readTimeout() time.Duration { return 6 * t.limits.DeadAfter }

// writeFrame writes a frame. If the peer does not read it in time, the connection is closed.
func (in *inbound) writeFrame(b []byte) error {
	in.writing <- struct{}{}
	defer func() { <-in.writing }()
	n, err := writeAll(in.conn, b, in.t.limits.WriteTimeout)
	in.p.metrics.sentBytes.Add(float64(n))
	if err != nil {
		_ = in.conn.Close()
	}
	return err
}

// serve handles the frames of a peer's connection until it ends. It first ends
// an older connection of the same peer and class (urgent, data, calls or
// snapshot), so that messages stay in order.
func (t *Transport) serve(conn net.Conn, h hello, p *peer) {
	in := &inbound{t: t, p: p, conn: conn, class: h.class, canReverse: h.canReverse,
		ended: make(chan struct{}), writing: make(chan struct{}, 1)}
	key := inboundKey{h.from, h.class}
	t.mu.Lock()
	if t.mu.closed {
		t.mu.Unlock()
		return
	}
	older := t.mu.inbound[key]
	t.mu.inbound[key] = in
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		if t.mu.inbound[key] == in {
			delete(t.mu.inbound, key)
		}
		t.mu.Unlock()
		close(in.ended)
		if h.class <= ClassData && !t.receivesFrom(p) {
			wakeup.Signal(p.urgent.kick) // the next attempt to connect tells whether the peer is gone
		}
	}()
	if older != nil {
		if h.class == ClassUrgent || h.class == ClassData {
			older.awaitLastMessages()
		}
		_ = older.conn.Close()
		if !in.await(older) {
			<-older.ended // the next connection must wait for the older one too
			return
		}
	}
	if h.class == ClassUrgent {
		p.addInbound(1)
		defer p.addInbound(-1)
	}
	var err error
	switch h.class {
	case ClassUrgent, ClassData:
		err = in.messages()
	case ClassCall:
		err = in.requests()
	case ClassSnapshot:
		err = in.snapshot()
	}
	if t.ctx.Err() == nil && err != nil && !errors.Is(err, io.EOF) {
		if !errors.Is(err, net.ErrClosed) {
			p.metrics.recvFailures.Inc()
		}
		t.log.Debug("a connection from a peer has ended", zap.Stringer("peer-id", p.id), zap.Stringer("class", h.class), zap.Error(err))
		if errors.Is(err, errFrame) {
			t.log.Warn("a connection from a peer was closed because it sent invalid data", zap.Stringer("peer-id", p.id), zap.Error(err))
		}
	}
}

// lastMessagesTime is how long a replaced connection is still read.
const lastMessagesTime = 200 * time.Millisecond

// awaitLastMessages waits shortly for the end of a connection that the peer has replaced. If the peer has closed it in
// order, as after a change of the secret, its last messages may be unread, and nobody sends forwarded commands again.
func (in *inbound) awaitLastMessages() {
	select {
	case <-in.ended:
	case <-in.t.ctx.Done():
	case <-time.After(lastMessagesTime):
	}
}

// await waits until an older connection has ended, and returns false if the
// transport or this connection ends first. For a snapshot that may take long,
// so the peer gets keep-alive frames.
func (in *inbound) await(older *inbound) bool {
	ticker := time.NewTicker(in.t.limits.ProbeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-older.ended:
			return true
		case <-in.t.ctx.Done():
			return false
		case <-ticker.C:
			if in.class == ClassSnapshot && in.writeFrame(frame(frameKeepAlive)) != nil {
				return false
			}
		}
	}
}

// byteCount counts bytes as they arrive, so that a large frame on a slow link shows progress.
type byteCount struct{ atomic.Uint64 }

func (c *byteCount) Write(b []byte) (int, error) {
	c.Add(uint64(len(b)))
	return len(b), nil
}

func (in *inbound) reader(limit int) *frameReader {
	r := newFrameReader(in.conn, limit, in.t.readTimeout(), func(n int) { in.p.metrics.receivedBytes.Add(float64(n)) })
	if in.class == ClassData {
		in.p.arrived.Store(0)
		r.buffer.Reset(io.TeeReader(in.conn, &in.p.arrived))
	}
	return r
}

// answerProbe repeats a probe's number and adds the wall clock, so the peer can measure round trip and clock offset.
func (in *inbound) answerProbe(body []byte) error {
	var number uint64
	if decodeNumbers(body, &number) != nil {
		return fmt.Errorf("%w: a probe of %d bytes", errFrame, len(body))
	}
	in.writing <- struct{}{}
	defer func() { <-in.writing }()
	n, err := writeAll(in.conn, numbersFrame(frameProbeAnswer, number, uint64(in.t.config.Wall().UnixNano())), in.t.limits.WriteTimeout)
	in.p.metrics.sentBytes.Add(float64(n))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil // after any other error the connection is ending, and the frames behind the probe must still be read
}

// messages passes messages to the handler. On the urgent connection, frames are small, and messages
// are copied out of a reused buffer. On the data connection, messages refer to the memory of the
// frame, so that the data of entries is not copied again.
func (in *inbound) messages() error {
	share := in.class == ClassUrgent
	d := messagesDecoder{from: in.p.id, to: in.t.self, zeroCopy: !share}
	return in.readFrames(in.t.limits.MaxMessageBytes+2*writeBytes, share, func(frameKind byte, body []byte) error {
		if frameKind != frameMessages {
			return fmt.Errorf("%w: a frame of the kind %#x on a connection for messages", errFrame, frameKind)
		}
		ms, err := d.decode(body)
		if len(ms) > 0 {
			in.t.handler.Receive(ms)
		}
		return err
	})
}

// readFrames reads frames of at most limit bytes until an error. It answers
// probes and passes all others to handle. With share, a body is valid only
// during that call.
func (in *inbound) readFrames(limit int, share bool, handle func(frameKind byte, body []byte) error) error {
	r := in.reader(limit)
	for {
		frameKind, body, err := r.next(share)
		switch {
		case err != nil:
		case frameKind == frameProbe:
			err = in.answerProbe(body)
		default:
			err = handle(frameKind, body)
		}
		if err != nil {
			return err
		}
	}
}

// callServer answers the calls of one connection, several at a time.
type callServer struct {
	*inbound
	running sync.WaitGroup
	mu      sync.Mutex
	open    map[uint64]context.CancelFunc // the calls that are being handled, by number; guarded by mu
}

// requests passes calls to the handler and sends the answers.
func (in *inbound) requests() error {
	s := &callServer{inbound: in, open: map[uint64]context.CancelFunc{}}
	ctx, cancel := context.WithCancel(in.t.ctx)
	defer s.running.Wait()
	defer cancel()
	return in.readFrames(in.t.limits.MaxCallBytes+maxControlBytes, false, func(frameKind byte, body []byte) error {
		switch frameKind {
		case frameRequest:
			return s.begin(ctx, body)
		case frameCancel:
			var number uint64
			if decodeNumbers(body, &number) != nil {
				return fmt.Errorf("%w: a cancellation of %d bytes", errFrame, len(body))
			}
			if cancel, _ := s.find(number); cancel != nil {
				cancel()
			}
			return nil
		}
		return fmt.Errorf("%w: a frame of the kind %#x on a connection for calls", errFrame, frameKind)
	})
}

// find returns the function that cancels an open call or nil, and the number of open calls.
func (s *callServer) find(number uint64) (cancel context.CancelFunc, open int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[number], len(s.open)
}

// begin handles a request on a goroutine of its own, unless too many are open.
func (s *callServer) begin(ctx context.Context, body []byte) error {
	q, ok := decodeRequest(body)
	switch earlier, open := s.find(q.number); {
	case !ok:
		return fmt.Errorf("%w: a request that is not understood", errFrame)
	case earlier != nil:
		return fmt.Errorf("%w: two requests of the number %d", errFrame, q.number)
	case open >= s.t.limits.Calls:
		return s.writeFrame(appendAnswer(nil, q.number, answerBusy, nil))
	}
	var cancel context.CancelFunc
	if q.left > 0 {
		ctx, cancel = context.WithTimeout(ctx, q.left)
	} else {
		ctx, cancel = context.WithCancel(ctx)
	}
	s.mu.Lock()
	s.open[q.number] = cancel
	s.mu.Unlock()
	s.running.Go(func() {
		defer cancel()
		b, failed := s.reply(ctx, q)
		// Free the number before the peer can read the answer and reuse it.
		s.mu.Lock()
		delete(s.open, q.number)
		s.mu.Unlock()
		if !failed || ctx.Err() == nil { // otherwise the caller has given up and needs no error
			_ = s.writeFrame(b)
		}
	})
	return nil
}

// reply returns the frame that answers a request. failed is true if the handler returned an error.
func (in *inbound) reply(ctx context.Context, q request) (b []byte, failed bool) {
	answer, err := in.t.handler.Call(ctx, in.p.id, q.method, q.body)
	switch {
	case err != nil:
		text := err.Error()
		return appendAnswer(nil, q.number, answerError, []byte(text[:min(len(text), maxControlBytes/2)])), true
	case len(answer) > in.t.limits.MaxCallBytes:
		return appendAnswer(nil, q.number, answerLarge, nil), false
	}
	return appendAnswer(make([]byte, 0, frameHeaderBytes+9+len(answer)), q.number, answerOK, answer), false
}
