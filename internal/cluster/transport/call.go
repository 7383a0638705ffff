package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
)

// maxMethodBytes is the length of the longest method name.
const maxMethodBytes = 64

// The statuses of an answer.
const (
	answerOK    = 0 // the answer follows
	answerError = 1 // the text of an error follows
	answerBusy  = 2 // the call was not handled
	answerLarge = 3 // the call was handled, but the answer is too large
)

// call is a Call that waits for its answer.
type call struct {
	number   uint64
	method   string
	request  []byte
	deadline time.Time // zero if there is none
	done     chan struct{}

	// Guarded by the lock of the link until done is closed.
	sent   bool // the peer may have read the frame
	answer []byte
	err    error
}

// callLink is a link for calls.
type callLink struct {
	link

	calls struct {
		sync.Mutex
		number  uint64
		waiting []*call          // not sent yet, oldest first
		open    map[uint64]*call // all calls without an answer, by number
		cancels []uint64         // calls that were given up after they had been sent
	}
}

func newCallLink(p *peer) *callLink {
	l := &callLink{}
	l.init(p, ClassCall, l, p.t.limits.MaxCallBytes+maxControlBytes)
	l.calls.open = map[uint64]*call{}
	return l
}

// do makes a call and waits for its answer.
func (l *callLink) do(ctx context.Context, method string, request []byte) ([]byte, error) {
	c := &call{method: method, request: request, done: make(chan struct{})}
	c.deadline, _ = ctx.Deadline()
	if err := l.add(c); err != nil {
		return nil, err
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		l.giveUp(c, l.callError(context.Cause(ctx)))
	case <-l.p.ctx.Done():
		l.giveUp(c, l.removedError())
	}
	return c.answer, c.err
}

// add gives a call its number and queues it, or returns why it cannot be sent.
func (l *callLink) add(c *call) error {
	l.calls.Lock()
	defer l.calls.Unlock()
	switch most := l.p.t.limits.Calls; {
	case l.p.ctx.Err() != nil:
		return ErrUnknownPeer
	case l.down.Load():
		return l.callError(ErrUnreachable)
	case len(l.calls.open) >= most || len(l.calls.cancels) >= most:
		return l.callError(ErrBusy)
	}
	l.calls.number++
	c.number = l.calls.number
	l.calls.open[c.number] = c
	l.calls.waiting = append(l.calls.waiting, c)
	wakeup.Signal(l.wake)
	return nil
}

func (l *callLink) callError(why error) error { return fmt.Errorf("call member %v: %w", l.p.id, why) }

// removedError returns the error for calls to a peer that was dropped.
func (l *callLink) removedError() error {
	if l.p.t.ctx.Err() != nil {
		return ErrClosed
	}
	return l.callError(ErrUnknownPeer)
}

// finish ends a call. The caller holds the lock.
func (l *callLink) finish(c *call, answer []byte, err error) {
	if _, open := l.calls.open[c.number]; !open {
		return
	}
	delete(l.calls.open, c.number)
	c.answer, c.err = answer, err
	close(c.done)
}

// giveUp ends a call with an error. If the call was sent, the peer is told to cancel it.
func (l *callLink) giveUp(c *call, why error) {
	l.calls.Lock()
	defer l.calls.Unlock()
	if _, open := l.calls.open[c.number]; open && c.sent {
		l.calls.cancels = append(l.calls.cancels, c.number)
		wakeup.Signal(l.wake)
	}
	l.finish(c, nil, why)
}

// fill appends the frames to send next to b: all cancellations, then waiting calls up to groupBytes.
func (l *callLink) fill(b []byte) []byte {
	l.calls.Lock()
	defer l.calls.Unlock()
	for _, number := range l.calls.cancels {
		b = append(b, numbersFrame(frameCancel, number)...)
	}
	l.calls.cancels = nil
	before := len(b)
	for len(l.calls.waiting) > 0 && len(b)-before < groupBytes {
		c := l.calls.waiting[0]
		l.calls.waiting = l.calls.waiting[1:]
		if _, open := l.calls.open[c.number]; open {
			b = c.append(b)
			c.sent = true
		}
	}
	return b
}

// append appends the encoded request: its number, the remaining microseconds (0 for no deadline),
// the method and the body.
func (c *call) append(b []byte) []byte {
	b, start := appendFrame(b, frameRequest)
	b = binary.BigEndian.AppendUint64(b, c.number)
	left := time.Duration(0)
	if !c.deadline.IsZero() {
		left = max(time.Until(c.deadline), time.Microsecond)
	}
	b = binary.BigEndian.AppendUint64(b, uint64(left.Microseconds()))
	b = append(b, byte(len(c.method)))
	b = append(b, c.method...)
	b = append(b, c.request...)
	endFrame(b, start)
	return b
}

type request struct {
	number uint64
	left   time.Duration
	method string
	body   []byte
}

// decodeRequest reads what call.append writes. It limits the remaining time to a day.
func decodeRequest(body []byte) (r request, ok bool) {
	d := new(codec.NewReader(body))
	r.number = d.Uint64()
	left := d.Uint64()
	r.left = time.Duration(min(left, uint64(24*time.Hour/time.Microsecond))) * time.Microsecond
	r.method = string(d.Bytes(uint64(d.Byte())))
	r.body = d.Rest()
	return r, !d.Failed && len(r.method) <= maxMethodBytes
}

// appendAnswer appends the frame that answers call number. how is one of the statuses of an answer.
func appendAnswer(b []byte, number uint64, how byte, body []byte) []byte {
	b, start := appendFrame(b, frameAnswer)
	b = binary.BigEndian.AppendUint64(b, number)
	b = append(b, how)
	b = append(b, body...)
	endFrame(b, start)
	return b
}

// written does nothing: if a write fails, lost ends the calls that were sent.
func (l *callLink) written(int, error) {}

// answer decodes a frame from the peer, and ends the call that it answers. If
// that call was given up, the answer is dropped.
func (l *callLink) answer(frameKind byte, body []byte) error {
	if frameKind != frameAnswer {
		return fmt.Errorf("%w: a frame of the kind %#x came back", errFrame, frameKind)
	}
	d := new(codec.NewReader(body))
	number, how := d.Uint64(), d.Byte()
	if d.Failed || how > answerLarge {
		return fmt.Errorf("%w: an answer that is not understood", errFrame)
	}
	l.calls.Lock()
	defer l.calls.Unlock()
	c := l.calls.open[number]
	if c == nil {
		return nil
	}
	switch how {
	case answerOK:
		l.finish(c, d.Rest(), nil)
	case answerError:
		l.finish(c, nil, &RemoteError{string(d.Rest())})
	case answerBusy:
		l.finish(c, nil, l.callError(ErrBusy))
	case answerLarge:
		l.finish(c, nil, fmt.Errorf("call member %v: the answer is %w", l.p.id, ErrTooLarge))
	}
	return nil
}

// lost ends the calls that were sent, because their answers cannot arrive.
func (l *callLink) lost() {
	l.calls.Lock()
	defer l.calls.Unlock()
	l.calls.cancels = nil
	for _, c := range l.calls.open {
		if c.sent {
			l.finish(c, nil, l.callError(ErrLost))
		}
	}
}

// failed ends all calls.
func (l *callLink) failed() {
	l.calls.Lock()
	defer l.calls.Unlock()
	l.calls.waiting, l.calls.cancels = nil, nil
	for _, c := range l.calls.open {
		l.finish(c, nil, l.callError(ErrUnreachable))
	}
}

// Call sends a request to a peer and waits for the answer until ctx ends. The method's name may have 64 bytes. After an
// error, the caller must not change the request, because it may still be in use.
//
// The error is a *RemoteError if the peer's Handler returned an error. ErrUnknownPeer, ErrUnreachable and ErrBusy mean
// that the request was not handled, and ErrLost that it may have been received. ErrTooLarge is about the request or the
// answer. Other errors are ErrClosed and that of ctx.
func (t *Transport) Call(ctx context.Context, to ident.MemberID, method string, request []byte) ([]byte, error) {
	if len(method) > maxMethodBytes {
		return nil, errors.New("the name of the method has more than 64 bytes")
	}
	if len(request) > t.limits.MaxCallBytes {
		return nil, fmt.Errorf("call member %v: a request of %d bytes is %w", to, len(request), ErrTooLarge)
	}
	if t.ctx.Err() != nil {
		return nil, ErrClosed
	}
	p := t.peer(to)
	if p == nil {
		return nil, fmt.Errorf("call member %v: %w", to, ErrUnknownPeer)
	}
	return p.calls.do(ctx, method, request)
}
