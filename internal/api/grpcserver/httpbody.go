package grpcserver

import (
	"errors"
	"net/http"
)

// bufferBody stores data of a plain HTTP request for its handler. It reports false if the
// connection would exceed maxBufferedBytes. Only the reader calls it.
func (c *connection) bufferBody(call *Call, data []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.closed || call.headers.httpStream.handlerDone || len(data) == 0 {
		return true
	}
	s := call.stream
	whole := len(data)
	if len(s.inbox) > 0 {
		whole += len(s.inbox[0].data)
	}
	if c.buffered.check(len(data), whole) != nil {
		return false
	}
	if len(s.inbox) == 0 {
		s.inbox = append(s.inbox, message{})
	}
	// All data goes into one slice, so many small frames do not cost more memory.
	s.inbox[0].data = append(s.inbox[0].data, data...)
	c.buffered.Add(int64(len(data)))
	s.changed.Broadcast()
	return true
}

// httpBody is the body of a plain HTTP request.
type httpBody httpStream

// Read waits for data of the request body, and returns its flow-control credit to the client. The first call sends 100
// Continue if the client expects it. It returns io.EOF at the end of the body.
func (b *httpBody) Read(to []byte) (int, error) {
	p := (*httpStream)(b)
	c, call, s := p.call.conn, p.call, p.call.stream
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.handlerDone {
		return 0, http.ErrBodyReadAfterClose
	}
	if len(to) == 0 {
		return 0, nil
	}
	if p.expectsContinue && !call.closed && !call.out.began {
		c.appendHTTPHeaders(call, http.StatusContinue, nil, false)
	}
	p.expectsContinue = false
	if err := p.await(&p.readDeadline, func() bool { return len(s.inbox) > 0 || s.end != nil || p.handlerDone }); err != nil {
		return 0, err
	}
	switch {
	case p.handlerDone:
		return 0, http.ErrBodyReadAfterClose
	case len(s.inbox) == 0:
		return 0, s.end
	}
	n := copy(to, s.inbox[0].data)
	if s.inbox[0].data = s.inbox[0].data[n:]; len(s.inbox[0].data) == 0 {
		s.inbox = nil
	}
	c.buffered.Add(-int64(n))
	c.take(call, n)
	return n, nil
}

// Close does nothing.
func (b *httpBody) Close() error { return nil }

// errClientCancelled is the error for reads and writes of a plain HTTP request that the client has
// cancelled. After a deadline the error is os.ErrDeadlineExceeded.
var errClientCancelled = errors.New("the client canceled the request")
