package grpcserver

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
)

// httpWriter is the http.ResponseWriter of a plain HTTP request. It also implements http.Flusher and
// the deadlines of http.ResponseController. As in net/http, only one goroutine may use it at a time.
type httpWriter struct {
	stream        *httpStream
	header        http.Header
	status        int         // 0 until WriteHeader
	pendingHeader http.Header // copy of header made by WriteHeader; nil once it was sent
	buffer        []byte      // unsent part of the body
	length        int64       // Content-Length set by the handler, or -1
	written       int64       // length of the body so far
	writeDeadline time.Time   // guarded by the lock of the connection
}

// Header returns the headers. Changes after WriteHeader affect only trailers.
func (w *httpWriter) Header() http.Header { return w.header }

// WriteHeader fixes the status and the headers. They are sent with the beginning of the body. A
// status between 100 and 199 is sent at once, and another call of WriteHeader must follow.
func (w *httpWriter) WriteHeader(status int) {
	if status < 100 || status > 999 {
		panic(fmt.Sprintf("invalid WriteHeader code %v", status)) // as in net/http
	}
	if w.status != 0 || status == http.StatusSwitchingProtocols { // HTTP/2 cannot switch protocols
		return
	}
	if status < http.StatusOK {
		c, call := w.stream.call.conn, w.stream.call
		c.mu.Lock()
		defer c.mu.Unlock()
		if !call.closed {
			c.appendHTTPHeaders(call, status, w.header, false)
			c.signal()
		}
		return
	}
	w.status, w.pendingHeader = status, w.header.Clone()
	if n, err := strconv.ParseInt(w.pendingHeader.Get("Content-Length"), 10, 64); err == nil && n >= 0 {
		w.length = n
	} else {
		w.pendingHeader.Del("Content-Length")
	}
}

// bodyless reports whether the answer has no body, whatever the handler writes.
func (w *httpWriter) bodyless() bool {
	return w.status == http.StatusNoContent || w.status == http.StatusNotModified || w.stream.method == http.MethodHead
}

// Write sends a piece of the body. It blocks while the client reads too slowly.
func (w *httpWriter) Write(data []byte) (int, error) {
	w.WriteHeader(http.StatusOK) // unless the handler has set a status
	if w.bodyless() && w.stream.method != http.MethodHead {
		return 0, http.ErrBodyNotAllowed
	}
	if w.length >= 0 && w.written+int64(len(data)) > w.length {
		return 0, http.ErrContentLength
	}
	w.written += int64(len(data))
	if len(w.buffer)+len(data) <= httpBufferBytes {
		w.buffer = append(w.buffer, data...)
		return len(data), nil
	}
	if err := w.send(data); err != nil {
		return 0, err
	}
	return len(data), nil
}

// WriteString is Write for a string.
func (w *httpWriter) WriteString(s string) (int, error) { return w.Write([]byte(s)) }

// Flush sends the buffered data.
func (w *httpWriter) Flush() { _ = w.FlushError() }

// FlushError is Flush, and returns an error if the client has gone or a deadline has passed.
func (w *httpWriter) FlushError() error {
	w.WriteHeader(http.StatusOK) // unless the handler has set a status
	return w.send(nil)
}

// SetReadDeadline sets the deadline for reading the body of the request.
func (w *httpWriter) SetReadDeadline(t time.Time) error {
	return w.setDeadline(&w.stream.readDeadline, t)
}

// SetWriteDeadline sets the deadline for Write. When it passes, the stream is reset.
func (w *httpWriter) SetWriteDeadline(t time.Time) error { return w.setDeadline(&w.writeDeadline, t) }

// EnableFullDuplex does nothing, because HTTP/2 is always full duplex.
func (w *httpWriter) EnableFullDuplex() error { return nil }

func (w *httpWriter) setDeadline(which *time.Time, t time.Time) error {
	c := w.stream.call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	*which = t
	w.stream.call.stream.changed.Broadcast()
	return nil
}

// send sends the headers, unless they were sent, then the buffer, and then more.
func (w *httpWriter) send(more []byte) error {
	c := w.stream.call.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	err := w.sendLocked(more)
	c.signal()
	return err
}

// sendLocked queues the response headers, unless they were sent, then the buffered body, and then more. It blocks while
// the client reads too slowly, and resets the stream at the write deadline. The caller holds the lock of the
// connection.
func (w *httpWriter) sendLocked(more []byte) error {
	p := w.stream
	c, call := p.call.conn, p.call
	if call.closed {
		return errClientCancelled
	}
	if w.pendingHeader != nil {
		beginning := w.buffer
		if len(beginning) == 0 {
			beginning = more
		}
		w.sendHeaders(beginning, false)
	}
	for _, data := range [][]byte{w.buffer, more} {
		for len(data) > 0 && !w.bodyless() {
			if err := p.await(&w.writeDeadline, func() bool { return !call.closed && call.out.bytes < maxHTTPQueuedBytes }); err != nil {
				p.reset()
				return err
			}
			n := min(len(data), maxHTTPQueuedBytes)
			c.queueBody(call, data[:n])
			data = data[n:]
		}
	}
	w.buffer = w.buffer[:0]
	return nil
}

// finish completes the answer and closes the call. It waits until the client has read the answer.
func (w *httpWriter) finish() {
	p := w.stream
	c, call := p.call.conn, p.call
	w.WriteHeader(http.StatusOK) // unless the handler has set a status
	if !w.bodyless() && w.written < w.length {
		return // the answer is too short: serveHTTP resets the stream
	}
	if w.pendingHeader != nil && w.length < 0 && (!w.bodyless() || w.written > 0) {
		w.pendingHeader.Set("Content-Length", strconv.FormatInt(w.written, 10)) // the whole body is in the buffer
	}
	trailers := w.trailers()
	c.mu.Lock()
	defer c.mu.Unlock()
	p.handlerDone = true
	if w.pendingHeader != nil && len(trailers) == 0 && (len(w.buffer) == 0 || w.bodyless()) && !call.closed {
		w.sendHeaders(w.buffer, true)
	} else {
		if w.sendLocked(nil) != nil {
			return
		}
		by := time.Now().Add(lastReadTimeout)
		if p.await(&by, func() bool { return !call.closed && call.out.bytes == 0 }) != nil {
			return
		}
		c.endHTTP(call, trailers)
	}
	if !call.clientEnded.Load() {
		b := c.output()
		b.bytes = appendReset(b.bytes, call.id, http2.ErrCodeNo) // the rest of the request is not needed
	}
	c.closeCall(call)
	c.signal()
}

// trailers returns the headers that follow the body: those named in the header Trailer, and those
// with the prefix http.TrailerPrefix.
func (w *httpWriter) trailers() http.Header {
	found := http.Header{}
	for name, values := range w.header {
		if rest, ok := strings.CutPrefix(name, http.TrailerPrefix); ok {
			found[rest] = values
		}
	}
	for _, name := range declaredTrailers(w.header) {
		if values := w.header[name]; len(values) > 0 {
			found[name] = values
		}
	}
	return found
}

// declaredTrailers returns the names in the header Trailer.
func declaredTrailers(header http.Header) (names []string) {
	for _, list := range header["Trailer"] {
		for name := range strings.SplitSeq(list, ",") {
			name = http.CanonicalHeaderKey(strings.TrimSpace(name))
			if httpguts.ValidTrailerHeader(name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// sendHeaders sends the headers. The first bytes of the body, beginning, determine a missing
// Content-Type. If end is true, the answer ends here. The caller holds the lock of the connection.
func (w *httpWriter) sendHeaders(beginning []byte, end bool) {
	h := w.pendingHeader
	w.pendingHeader = nil
	if _, dated := h["Date"]; !dated {
		h.Set("Date", time.Now().UTC().Format(http.TimeFormat))
	}
	if _, typed := h["Content-Type"]; !typed && h.Get("Content-Encoding") == "" && len(beginning) > 0 {
		h.Set("Content-Type", http.DetectContentType(beginning))
	}
	for _, name := range declaredTrailers(h) {
		delete(h, name)
	}
	call := w.stream.call
	call.out.began = true
	call.conn.appendHTTPHeaders(call, w.status, h, end)
}

// appendHTTPHeaders appends an HPACK block with a status to the pending write. end ends the stream. The caller holds
// mu.
func (c *connection) appendHTTPHeaders(call *Call, status int, header http.Header, end bool) {
	b := c.output()
	from := len(b.bytes)
	b.bytes = appendHTTPStatus(c.mu.headers.begin(b.bytes, call.id, end), status)
	b.bytes = sealHeaders(appendHeader(b.bytes, header), from)
}

// endHTTP appends the end of an answer whose headers have been sent. The caller holds mu.
func (c *connection) endHTTP(call *Call, trailers http.Header) {
	b := c.output()
	if len(trailers) == 0 {
		b.bytes = appendFrameHeader(b.bytes, 0, http2.FrameData, http2.FlagDataEndStream, call.id)
		return
	}
	from := len(b.bytes)
	b.bytes = sealHeaders(appendHeader(c.mu.headers.begin(b.bytes, call.id, true), trailers), from)
}

// appendHeader appends the fields that are valid in HTTP/2, in the order of their names. A proxy that forwards to an
// HTTP/1 client could take the contents of an invalid field for further headers.
func appendHeader(b []byte, header http.Header) []byte {
	for _, name := range slices.Sorted(maps.Keys(header)) {
		if !httpguts.ValidHeaderFieldName(name) || slices.Contains(hopByHop, strings.ToLower(name)) { // http.TrailerPrefix has a colon
			continue
		}
		for _, value := range header[name] {
			if httpguts.ValidHeaderFieldValue(value) {
				b = appendField(b, strings.ToLower(name), value)
			}
		}
	}
	return b
}

// queueBody sends a piece of an HTTP response body. It goes straight into the connection's next write if nothing is
// queued before it and flow control allows all of it. Otherwise a copy waits in the stream's queue. The caller holds
// mu.
func (c *connection) queueBody(call *Call, data []byte) {
	n := int64(len(data))
	b := c.output()
	if call.out.bytes == 0 && n <= call.out.window && n <= c.mu.window && n <= int64(c.mu.frameSize) && len(b.bytes) <= smallBatchBytes {
		b.reserve(frameHeaderBytes + len(data))
		call.out.window -= n
		c.mu.window -= n
		c.mu.headers.sentSincePing = true
		b.bytes = append(appendFrameHeader(b.bytes, len(data), http2.FrameData, 0, call.id), data...)
		return
	}
	kept := bytes.Clone(data)
	call.out.parts = append(call.out.parts, part{kept, sharedOwner})
	call.out.bytes += len(data)
	c.queue(call)
}
