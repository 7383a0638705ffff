// Package tlsjoin sends the TLS records of a large write in few system calls. On its own, crypto/tls makes one for each
// record of 16 KiB, and each of them wakes the receiver.
//
// Use: put a Conn below the *tls.Conn, and write with Write.
package tlsjoin

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
)

const (
	recordBytes = 16 << 10        // the most data in one record
	joinBytes   = 8 * recordBytes // the most data in one system call
	bufferBytes = joinBytes + 4<<10
)

var buffers = sync.Pool{New: func() any { return new(make([]byte, 0, bufferBytes)) }}

// Conn is a connection below TLS. It has a buffer only during a call of Write.
type Conn struct {
	net.Conn
	holding atomic.Bool
	sent    atomic.Bool // the socket has taken some of the records that were held last
	held    *[]byte     // nil if no record is held; crypto/tls lets one goroutine write at a time
}

func (c *Conn) joiner() *Conn { return c }

// Write holds a record back, or sends it after those that are held.
func (c *Conn) Write(record []byte) (int, error) {
	hold := c.holding.Load()
	if c.held == nil {
		if !hold {
			return c.Conn.Write(record)
		}
		c.held = buffers.Get().(*[]byte)
	}
	if *c.held = append(*c.held, record...); hold {
		return len(record), nil
	}
	n, err := c.Conn.Write(*c.held)
	c.sent.Store(n > 0)
	*c.held = (*c.held)[:0]
	buffers.Put(c.held)
	if c.held = nil; err != nil {
		return 0, err
	}
	return len(record), nil
}

// Write is conn.Write. It joins records if conn is a *tls.Conn over a Conn, or over a type that embeds one. One goroutine
// at a time may call it for a connection.
//
// After an error, n counts all data that the other side may be able to read.
func Write(conn net.Conn, data []byte) (n int, err error) {
	var below *Conn
	if secure, ok := conn.(*tls.Conn); ok && len(data) > recordBytes {
		if c, ok := secure.NetConn().(interface{ joiner() *Conn }); ok {
			below = c.joiner()
		}
	}
	if below == nil {
		return conn.Write(data)
	}
	for n < len(data) && err == nil {
		// The last record goes through crypto/tls like any other. So the socket blocks only within
		// tls.Conn.Write, where Close can interrupt it.
		end := min(n+joinBytes, len(data))
		last := n + (end-n-1)/recordBytes*recordBytes
		below.sent.Store(last == n) // a single record is not held, and may be split into smaller ones
		below.holding.Store(true)
		_, err = conn.Write(data[n:last])
		below.holding.Store(false)
		if err == nil {
			_, err = conn.Write(data[last:end])
		}
		if err == nil || below.sent.Load() {
			n = end
		}
	}
	return n, err
}
