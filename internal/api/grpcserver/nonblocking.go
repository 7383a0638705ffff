package grpcserver

import (
	"net"
	"runtime"
	"slices"
	"syscall"

	"holdfast/internal/lib/platform"
)

// nonblockingWriter writes to a connection without ever blocking. It lets the reader, or a
// goroutine with a single answer, write without waking the writer.
type nonblockingWriter struct {
	raw  syscall.RawConn // nil if the connection has none, as with TLS
	try  func(fd uintptr) bool
	data []byte
	err  error
}

// prepare sets up writes that take only what the socket accepts at once. It does nothing if conn has no raw socket.
func (i *nonblockingWriter) prepare(conn net.Conn) {
	conn, ok := rawConn(conn)
	if !ok || runtime.GOOS == "windows" { // there, Go's sockets are not in nonblocking mode
		return
	}
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return
	}
	i.raw = raw
	i.try = func(fd uintptr) bool {
		n, err := syscall.Write(platform.Descriptor(fd), i.data)
		if n > 0 {
			i.data = i.data[n:]
		}
		if i.err = err; err == syscall.EAGAIN || err == syscall.EINTR {
			i.err = nil
		}
		return true // do not wait until the socket is writable, even if data is left
	}
}

// write writes as much of data as the socket accepts without blocking, and returns the rest.
func (i *nonblockingWriter) write(data []byte) (rest []byte, err error) {
	i.data = data
	if err := i.raw.Write(i.try); err != nil {
		return nil, err
	}
	rest, i.data = i.data, nil
	return rest, i.err
}

// finishReading runs when the reader has handled all frames in its buffer, and has their answers written: by this
// goroutine if that does not block, and otherwise by the writer. A lone answer to a client's bandwidth ping waits for
// other data, which saves a system call.
func (c *connection) finishReading() {
	c.readerActive.Store(false)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in.unread = 0
	if b := c.mu.pending; b != nil {
		c.in.unread = len(b.bytes)
		onlyPingAck := b.pingAckFirst && len(b.bytes) == pingBytes && len(b.insets) == 0
		if onlyPingAck && !c.needsWriter() {
			c.postpone()
			return
		}
	}
	c.writeHere()
}

// writeHere writes the pending data on this goroutine if that does not block, and wakes the writer
// for the rest. The caller holds mu, which writeHere releases while it writes.
func (c *connection) writeHere() {
	if b := c.mu.pending; b != nil && c.mayWriteHere(b) {
		// Without the lock, other goroutines can queue answers during the system call. They begin a new batch, so b
		// belongs to this goroutine. While writing is set, neither they nor the writer use the socket.
		c.mu.pending, c.mu.writing = nil, true
		c.mu.Unlock()
		rest, err := c.nonblocking.write(b.bytes)
		c.mu.Lock()
		c.mu.writing = false
		if err != nil {
			_ = c.conn.Close() // so that the reader ends too
		} else if len(rest) > 0 {
			c.mu.unwritten = slices.Clone(rest) // a copy, because b is reused
		}
		b.free()
	}
	// A writer that was woken during the write has gone back to sleep, so this looks at all of its work.
	if c.mu.pending != nil || c.mu.unwritten != nil || c.needsWriter() {
		c.wake.Signal()
	}
}

// mayWriteHere reports whether a goroutine other than the writer may write the pending batch b. The caller holds mu.
// It runs for most answers, so it must stay small enough to be inlined.
func (c *connection) mayWriteHere(b *batch) bool {
	if c.nonblocking.raw == nil || len(b.insets) > 0 {
		return false // the write that cannot block needs a plain socket, and takes one slice
	}
	if !c.mu.idle || c.mu.writing || c.mu.unwritten != nil {
		return false // earlier bytes are not in the socket yet, and b must not overtake them
	}
	// If the writer has to run anyway, it sends b with the rest.
	return len(c.mu.sendQueue) == 0 && !c.mu.ended
}

// needsWriter reports whether there is work that only the writer does: queued calls, or the end of the connection.
// The caller holds mu.
func (c *connection) needsWriter() bool {
	return len(c.mu.sendQueue) > 0 || c.mu.flushQueue.any() || c.mu.ended
}
