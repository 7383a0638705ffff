package transport

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/tlsjoin"
)

// outbox is the queue of a link. The link's writer goroutine calls all methods except answer, which
// its reader goroutine calls.
type outbox interface {
	// fill appends the frames of the next write to b. It appends nothing if the queue is empty.
	fill(b []byte) []byte
	// written reports how many of the bytes that fill has appended were written. err is not nil if some were not.
	written(n int, err error)
	// answer handles a frame from the peer, except the frames that the link handles itself.
	answer(frameKind byte, body []byte) error
	// lost reports that the connection has ended, and failed that the peer could not be reached.
	lost()
	failed()
}

// link keeps a connection of one class to a peer open, and writes the frames of its outbox to it.
type link struct {
	p      *peer
	class  Class
	outbox outbox
	limit  int           // size limit for frames from the peer
	wake   chan struct{} // signals that the outbox has data
	kick   chan struct{} // ends the pause before the next attempt to connect

	// down is true while the last attempt to reach the peer has failed.
	down atomic.Bool
	// sent counts the bytes given to the current connection, including a write that still waits.
	sent atomic.Uint64

	mu struct {
		sync.Mutex
		conn net.Conn
	}
}

func (l *link) init(p *peer, class Class, o outbox, limit int) {
	l.p, l.class, l.outbox, l.limit = p, class, o, limit
	l.wake, l.kick = make(chan struct{}, 1), make(chan struct{}, 1)
}

// run keeps connecting to the peer and sending the link's queue until ctx ends. After a failed attempt it
// pauses, longer if the peer has refused this member. Of a peer's links, only the one for urgent messages
// reports failures, so that each is reported once.
func (l *link) run(ctx context.Context) {
	t := l.p.t
	backoff := newBackoff(t.limits.MinBackoff, t.limits.MaxBackoff)
	var gone goneWatch
	for ctx.Err() == nil {
		conn, h, err := t.dial(ctx, l.p.id, l.p.urls(), l.class)
		l.p.foreign.Store(errors.Is(err, ErrOtherFounding) || errors.Is(err, ErrWrongCluster))
		if err != nil {
			l.down.Store(true)
			l.outbox.failed()
			if ctx.Err() != nil {
				return
			}
			pause := gone.failed(l.p, err)
			if refused := refusalOf(err); refused != nil {
				pause = jitter(t.limits.RefusedBackoff)
				misdirected := refused == ErrWrongCluster || refused == ErrWrongMember || refused == ErrVersion
				if l.class == ClassUrgent && misdirected { // settle reports the refusals that stop this member
					t.handler.Refused(l.p.id, err)
				}
			} else if pause == 0 {
				pause = backoff.next()
			}
			if l.class == ClassUrgent {
				t.settle(l.p.id, err, l.p.urls())
				l.p.logUnreachable(err)
				t.expireUnlisted(l.p)
			}
			l.pause(ctx, pause)
			continue
		}
		backoff.reset()
		gone = goneWatch{armed: l.class == ClassUrgent && l.p.answersAtURLs(l.class, conn)}
		l.p.setHello(h)
		l.down.Store(false)
		started := time.Now()
		l.use(ctx, conn)
		l.outbox.lost()
		if ctx.Err() == nil && time.Since(started) < t.limits.MinBackoff {
			l.pause(ctx, backoff.next()) // the peer accepts connections only to drop them
		}
	}
}

// refusalOf returns the kind of refusal that err wraps, or nil if the peer was merely not reached.
func refusalOf(err error) error {
	for _, kind := range []error{ErrRemoved, ErrDataLost, ErrPeerDataLost, ErrOtherFounding, ErrWrongCluster, ErrWrongMember, ErrVersion} {
		if errors.Is(err, kind) {
			return kind
		}
	}
	return nil
}

// pause waits for d, or until kick receives or ctx ends. Only run calls it, because a signal wakes one goroutine.
func (l *link) pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-l.kick:
	case <-ctx.Done():
	}
}

// probe is a probe without an answer yet.
type probe struct {
	number uint64
	sent   time.Time
}

// use writes the outbox to conn until the connection breaks or ctx ends.
func (l *link) use(ctx context.Context, conn net.Conn) {
	l.setConn(conn)
	l.sent.Store(0)
	defer l.sent.Store(math.MaxUint64)
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	if l.class == ClassUrgent {
		l.p.setOutbound(true)
	}
	var pending atomic.Pointer[probe]
	broken := make(chan struct{})
	var readErr error
	go func() {
		defer close(broken)
		readErr = l.read(conn, &pending)
		_ = conn.Close()
	}()
	err := l.write(ctx, conn, broken, &pending)
	_ = conn.Close()
	<-broken
	l.setConn(nil)
	if l.class == ClassUrgent {
		l.p.setOutbound(false)
		if errors.Is(err, errDead) {
			l.p.markSilent()
			l.p.closeConns() // the other connections are dead as well
		}
	}
	if ctx.Err() == nil {
		if readErr != nil && !errors.Is(err, errDead) {
			err = readErr
		}
		l.p.t.log.Debug("a connection to a peer was lost", zap.Stringer("peer-id", l.p.id), zap.Stringer("class", l.class), zap.Error(err))
	}
}

func (l *link) setConn(conn net.Conn) {
	l.mu.Lock()
	l.mu.conn = conn
	l.mu.Unlock()
}

// closeConns closes the connections to the peer, so that the links reconnect.
func (p *peer) closeConns() {
	for _, l := range p.links() {
		l.mu.Lock()
		if l.mu.conn != nil {
			_ = l.mu.conn.Close()
		}
		l.mu.Unlock()
	}
}

// errDead means that a peer has not answered a probe in time.
var errDead = errors.New("the peer does not answer")

// write sends the link's queue until the connection breaks or ctx ends. It also sends a probe (a ping) at
// regular times, and returns errDead if one stays unanswered for too long. pending is the unanswered
// probe, which the reader clears.
func (l *link) write(ctx context.Context, conn net.Conn, broken <-chan struct{}, pending *atomic.Pointer[probe]) error {
	limits := l.p.t.limits
	timeout, interval := limits.DeadAfter, limits.ProbeInterval
	if l.class != ClassUrgent {
		timeout *= 4 // the answer may have to wait behind data
	}
	if l.class == ClassCall {
		// The timeout runs from the last answer, so it ends no later. The data connection keeps the short interval,
		// because health reports show sooner than its timeout that a probe has not arrived there.
		interval *= 4
	}
	// Probes are sent and checked at ticks. Without a margin, half of all probes would be a few microseconds too young
	// at the tick that ends their time, and would get a whole interval more.
	timeout -= interval / 20
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var buffer []byte
	numbers := rand.Uint64() // random, so that a peer cannot answer a probe in advance
	due := true
	// silent is the time from the last answer to the pending probe, and counts toward the timeout. It is about one
	// interval after a prompt answer. After a slow one it counts as none, so that a slow link has the whole timeout.
	var silent, silentAtNext time.Duration
	for {
		buffer = buffer[:0]
		if due {
			due = false
			if p := pending.Load(); p == nil {
				numbers++
				pending.Store(&probe{numbers, time.Now()})
				buffer = append(buffer, numbersFrame(frameProbe, numbers)...)
				silent, silentAtNext = silentAtNext, interval
			} else if silent+time.Since(p.sent) > timeout {
				return errDead
			} else {
				silentAtNext = 0
			}
		}
		head := len(buffer)
		if buffer = l.outbox.fill(buffer); len(buffer) == 0 {
			select {
			case <-l.wake:
			case <-ticker.C:
				due = true
			case <-broken:
				return nil
			case <-ctx.Done():
				return nil
			}
			continue
		}
		l.sent.Add(uint64(len(buffer)))
		n, err := writeAll(conn, buffer, limits.WriteTimeout)
		l.p.metrics.sentBytes.Add(float64(n))
		if len(buffer) > head {
			l.outbox.written(max(n-head, 0), err)
		}
		if err != nil {
			return fmt.Errorf("write to a peer: %w", err)
		}
		if cap(buffer) > 2*writeBytes {
			buffer = nil
		}
		select {
		case <-ticker.C:
			due = true
		case <-broken:
			return nil
		case <-ctx.Done():
			return nil
		default:
		}
	}
}

// writeAll writes b and returns how many bytes were written. It writes in parts of about a MiB, and
// the timeout holds for each part.
func writeAll(conn net.Conn, b []byte, timeout time.Duration) (n int, err error) {
	for n < len(b) && err == nil {
		if err = conn.SetWriteDeadline(time.Now().Add(timeout)); err == nil {
			var m int
			m, err = tlsjoin.Write(conn, b[n:min(len(b), n+writeBytes+groupBytes)])
			n += m
		}
	}
	return n, err
}

// read handles frames from the peer until the connection breaks: the answer to the pending probe, its notice that it
// hangs up, its request to open a connection for it, and answers for the outbox.
func (l *link) read(conn net.Conn, pending *atomic.Pointer[probe]) error {
	r := newFrameReader(conn, l.limit, 0, func(n int) { l.p.metrics.receivedBytes.Add(float64(n)) })
	for {
		frameKind, body, err := r.next(false)
		if err != nil {
			return err
		}
		switch frameKind {
		case frameProbeAnswer:
			var number, wall uint64
			p := pending.Load()
			if decodeNumbers(body, &number, &wall) != nil || p == nil || p.number != number {
				return fmt.Errorf("%w: an answer to a probe that was not sent", errFrame)
			}
			roundTrip := time.Since(p.sent)
			pending.Store(nil)
			if l.class == ClassUrgent {
				l.p.recordProbe(p.sent, roundTrip, time.Unix(0, int64(wall)))
			}
		case frameBye:
			if len(body) == 1 && status(body[0]) == statusRemoved {
				l.p.t.handler.Refused(l.p.id, fmt.Errorf("member %v says: %w", l.p.id, ErrRemoved))
			}
			return errors.New("the peer closed the connection")
		case frameReverseDial:
			if len(body) != 1 {
				return fmt.Errorf("%w: a reverse connection request of %d bytes", errFrame, len(body))
			}
			l.p.dialReverse(Class(body[0]))
		default:
			if err := l.outbox.answer(frameKind, body); err != nil {
				return err
			}
		}
	}
}

// backoff is the pause between failed attempts. It doubles each time.
type backoff struct{ least, most, current time.Duration }

func newBackoff(least, most time.Duration) *backoff { return &backoff{least, max(least, most), least} }

func (b *backoff) next() time.Duration {
	d := b.current
	b.current = min(2*b.current, b.most)
	return jitter(d)
}

func (b *backoff) reset() { b.current = b.least }

// jitter varies d by half, so that members that lost their connections together do not reconnect at the same moment.
func jitter(d time.Duration) time.Duration {
	return d/2 + rand.N(d)
}
