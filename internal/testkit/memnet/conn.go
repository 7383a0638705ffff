package memnet

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// bufferBytes is how much one end can send before the other reads.
const bufferBytes = 256 << 10

// conn is one end of a connection. The lock of the network guards its fields.
type conn struct {
	host    *Host
	address *net.TCPAddr
	peer    *conn
	link    *link      // to the peer
	changed *sync.Cond // shared by both ends

	sent             []segment // that the peer has not read
	unread           int       // bytes in sent
	finished         bool      // sent ends with the end of the stream
	closed, wasReset bool
	writing          bool // a Write is under way; another must not mix its bytes in
	readBy, writeBy  time.Time
	busyUntil        time.Time // when a throttled link has sent all
}

// segment is the bytes of a write. Without bytes it is the end of the stream.
type segment struct {
	data    []byte
	arrives time.Time // zero while the link holds it back
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// wait blocks until the connection changes or one of the times comes. It ignores zero times.
func (c *conn) wait(times ...time.Time) {
	for _, t := range times {
		if !t.IsZero() {
			timer := time.AfterFunc(time.Until(t), func() { c.change(func() {}) })
			defer timer.Stop()
		}
	}
	c.changed.Wait()
}

// change calls do under the lock, and wakes the readers and writers of both ends.
func (c *conn) change(do func()) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	do()
	c.changed.Broadcast()
}

func (l *link) passes(s segment) bool { return !l.cut && (l.mtu == 0 || len(s.data) <= l.mtu) }

func (c *conn) send(data []byte) {
	s := segment{data: data}
	if c.link.passes(s) {
		s.arrives = time.Now().Add(c.link.delay())
		if c.link.rate > 0 {
			c.busyUntil = time.Now().Add(max(time.Until(c.busyUntil), 0) + time.Duration(len(data))*time.Second/time.Duration(c.link.rate))
			s.arrives = c.busyUntil.Add(c.link.delay())
		}
	}
	c.sent, c.unread = append(c.sent, s), c.unread+len(data)
	c.changed.Broadcast()
}

// release sends the segments that were held back, unless the link is still cut.
func (c *conn) release() {
	for i := range c.sent {
		if c.link.passes(c.sent[i]) && c.sent[i].arrives.IsZero() {
			c.sent[i].arrives = time.Now().Add(c.link.delay())
		}
	}
	c.changed.Broadcast()
}

func (c *conn) reset() {
	c.wasReset, c.peer.wasReset = true, true
	c.forget()
	c.changed.Broadcast()
}

func (c *conn) forget() {
	delete(c.host.network.conns, c)
	delete(c.host.network.conns, c.peer)
}

// check returns the error that ends a read or write with this deadline, or nil.
func (c *conn) check(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return c.opError(op, net.ErrClosed)
	case passed(deadline):
		return c.opError(op, os.ErrDeadlineExceeded)
	case c.wasReset:
		return c.opError(op, os.NewSyscallError(op, syscall.ECONNRESET))
	}
	return nil
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.address, Addr: c.peer.address, Err: err}
}

func (c *conn) Read(p []byte) (n int, err error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for from := c.peer; ; {
		if err := c.check("read", c.readBy); err != nil || len(p) == 0 {
			return 0, err
		}
		for n < len(p) && from.unread > 0 && passed(from.sent[0].arrives) {
			s := &from.sent[0]
			copied := copy(p[n:], s.data)
			n, from.unread, s.data = n+copied, from.unread-copied, s.data[copied:]
			if len(s.data) == 0 {
				from.sent = from.sent[1:]
			}
		}
		switch {
		case n > 0:
			c.changed.Broadcast()
			return n, nil
		case len(from.sent) == 0:
			c.wait(c.readBy)
		case passed(from.sent[0].arrives):
			return 0, io.EOF
		default:
			c.wait(c.readBy, from.sent[0].arrives)
		}
	}
}

func (c *conn) Write(p []byte) (n int, err error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for c.writing {
		c.wait()
	}
	c.writing = true
	defer func() { c.writing = false; c.changed.Broadcast() }()
	for {
		if err := c.check("write", c.writeBy); err != nil {
			return n, err
		}
		var closeArrives time.Time
		if c.peer.closed {
			closeArrives = c.peer.sent[len(c.peer.sent)-1].arrives
		}
		if c.finished || passed(closeArrives) {
			return n, c.opError("write", os.NewSyscallError("write", syscall.EPIPE))
		}
		for piece := range slices.Chunk(p[n:min(len(p), n+bufferBytes-c.unread)], cmp.Or(c.link.rate/10, bufferBytes)) {
			c.send(bytes.Clone(piece))
			n += len(piece)
		}
		if n == len(p) {
			return n, nil
		}
		c.wait(c.writeBy, closeArrives)
	}
}

func (c *conn) finish() {
	if !c.finished {
		c.finished = true
		c.send(nil)
	}
}

// CloseWrite ends the stream to the peer, as that of a TCP connection does.
func (c *conn) CloseWrite() error {
	c.change(c.finish)
	return nil
}

func (c *conn) Close() (err error) {
	c.change(func() {
		if c.closed {
			err = c.opError("close", net.ErrClosed)
		}
		c.finish()
		if c.closed = true; c.peer.closed {
			c.forget()
		}
	})
	return err
}

func (c *conn) LocalAddr() net.Addr  { return c.address }
func (c *conn) RemoteAddr() net.Addr { return c.peer.address }

func (c *conn) SetDeadline(t time.Time) error {
	c.change(func() { c.readBy, c.writeBy = t, t })
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.change(func() { c.readBy = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.change(func() { c.writeBy = t })
	return nil
}
