package grpcserver

import (
	"encoding/binary"
	"slices"
	"time"

	"golang.org/x/net/http2"
)

// readerState is the state of a connection's reader.
type readerState struct {
	buffer   []byte // unread data is in buffer[from:to]
	from, to int
	small    int // consecutive reads that fitted a small buffer
	unread   int // pending bytes when the reader last finished, without those in the queues of calls

	gotSettings bool        // the client has sent its first SETTINGS
	newest      uint32      // the highest stream that was opened
	latest      *Call       // the call that was opened last; saves a look-up for its data
	credit      int         // flow-control credit of the client on the connection
	used        int         // credit to return to the client
	pings       pingLimiter // limits the pings of the client
	resets      [64]uint32  // ring of the last reset streams, for which late frames are ignored
	reset       int         // number of resets
	floods      floodCounters
	window      windowState

	fieldDecoder
}

// Sizes of the read buffer. A quiet connection needs little memory, and a busy one few system
// calls. The largest frame fits into the large buffer.
const (
	smallBuffer = 4 << 10
	largeBuffer = 64 << 10
)

func (in *readerState) prepare(maxHeaderList uint32) {
	in.buffer = make([]byte, smallBuffer)
	in.credit = connectionWindow
	in.fieldDecoder.prepare(maxHeaderList)
}

// read handles frames until the connection ends, and returns the reason.
func (c *connection) read() error {
	in := &c.in
	if err := c.readPreface(); err != nil {
		return err
	}
	for {
		if err := c.handleFrames(); err != nil {
			return err
		}
		if in.unread > maxUnreadBytes {
			return connectionErrorf(http2.ErrCodeEnhanceYourCalm, "the client sends requests and does not read the responses")
		}
		in.makeRoom()
		n, err := c.conn.Read(in.buffer[in.to:])
		if n == 0 && err != nil {
			return err
		}
		in.to += n
		now := time.Now()
		c.lastRead.Store(now.UnixNano())
		in.floods.at(now)
	}
}

// readPreface reads and checks the client's connection preface.
func (c *connection) readPreface() error {
	in := &c.in
	var err error
	for {
		m := min(in.to, len(http2.ClientPreface))
		switch {
		case string(in.buffer[:m]) != http2.ClientPreface[:m]:
			return connectionErrorf(http2.ErrCodeProtocol, "this is not the preface of HTTP/2")
		case m == len(http2.ClientPreface):
			in.from = m
			return nil
		case err != nil:
			return err
		}
		m, err = c.conn.Read(in.buffer[in.to:])
		in.to += m
	}
}

// handleFrames handles all complete frames in the buffer. Their answers are written together afterwards.
func (c *connection) handleFrames() error {
	in := &c.in
	c.readerActive.Store(true)
	defer c.finishReading()
	for in.to-in.from >= frameHeaderBytes {
		h := in.buffer[in.from:in.to]
		// The frame header: length (3 bytes), type, flags, and stream id with a reserved top bit (RFC 9113, section
		// 4.1).
		length := int(h[0])<<16 | int(h[1])<<8 | int(h[2])
		if length > maxFrameBytes {
			return connectionErrorf(http2.ErrCodeFrameSize, "a frame of %d bytes; the limit is %d", length, maxFrameBytes)
		}
		if len(h) < frameHeaderBytes+length {
			return nil
		}
		f := frame{
			kind:    http2.FrameType(h[3]),
			flags:   http2.Flags(h[4]),
			stream:  binary.BigEndian.Uint32(h[5:]) &^ (1 << 31),
			payload: h[frameHeaderBytes : frameHeaderBytes+length : frameHeaderBytes+length],
		}
		in.from += frameHeaderBytes + length
		if err := c.handle(&f); err != nil {
			return err
		}
	}
	return nil
}

// makeRoom moves unread data to the front of the buffer. A full buffer grows; it shrinks after a run of small reads.
func (in *readerState) makeRoom() {
	left := in.buffer[in.from:in.to]
	size := len(in.buffer)
	switch {
	case size == smallBuffer && in.to == size:
		size = largeBuffer
	case size == largeBuffer && in.to <= smallBuffer/2:
		if in.small++; in.small > 64 {
			size = smallBuffer
		}
	default:
		in.small = 0
	}
	if size != len(in.buffer) && len(left) < size {
		in.buffer, in.small = make([]byte, size), 0
	}
	in.from, in.to = 0, copy(in.buffer, left)
}

// handle handles a frame. An error ends the connection.
func (c *connection) handle(f *frame) error {
	in := &c.in
	if !in.gotSettings && (f.kind != http2.FrameSettings || f.flags.Has(http2.FlagSettingsAck)) {
		return connectionErrorf(http2.ErrCodeProtocol, "the first frame is a %v, not SETTINGS", f.kind)
	}
	if in.open != nil && (f.kind != http2.FrameContinuation || f.stream != in.open.stream) {
		return connectionErrorf(http2.ErrCodeProtocol, "a %v frame within a block of headers", f.kind)
	}
	switch f.kind {
	case http2.FrameData:
		return c.handleData(f)
	case http2.FrameHeaders:
		return c.handleHeaders(f)
	case http2.FrameContinuation:
		return c.handleContinuation(f)
	case http2.FramePriority:
		if f.stream == 0 {
			return connectionErrorf(http2.ErrCodeProtocol, "a PRIORITY frame of no stream")
		}
		if len(f.payload) != 5 {
			c.reset(f.stream, http2.ErrCodeFrameSize)
		}
		return in.floods.countUseless("PRIORITY frames")
	case http2.FrameRSTStream:
		return c.handleReset(f)
	case http2.FrameSettings:
		return c.handleSettings(f)
	case http2.FramePushPromise:
		return connectionErrorf(http2.ErrCodeProtocol, "a client does not push")
	case http2.FramePing:
		return c.handlePing(f)
	case http2.FrameGoAway:
		if f.stream != 0 || len(f.payload) < 8 {
			return connectionErrorf(http2.ErrCodeProtocol, "a malformed GOAWAY frame")
		}
		return in.floods.countUseless("GOAWAY frames") // the client closes the connection itself
	case http2.FrameWindowUpdate:
		return c.handleWindowUpdate(f)
	}
	return in.floods.countUseless("frames of unknown types")
}

// handlePing answers a ping. The answer to the ping of a graceful stop shows that the client has seen the first GOAWAY.
func (c *connection) handlePing(f *frame) error {
	if f.stream != 0 {
		return connectionErrorf(http2.ErrCodeProtocol, "a PING frame of a stream")
	}
	if len(f.payload) != 8 {
		return connectionErrorf(http2.ErrCodeFrameSize, "a PING frame of %d bytes", len(f.payload))
	}
	if f.flags.Has(http2.FlagPingAck) {
		if string(f.payload) == string(goAwayPingData[:]) {
			c.sendFinalGoAway()
		}
		return c.in.floods.countUseless("answers to pings")
	}
	c.mu.Lock()
	err := c.ping(f)
	c.mu.Unlock()
	if err != nil {
		return err
	}
	return c.in.floods.countUseless("PING frames")
}

// handleReset ends a call that the client has cancelled, and counts it against the limit for resets.
func (c *connection) handleReset(f *frame) error {
	if f.stream == 0 || f.stream > c.in.newest {
		return connectionErrorf(http2.ErrCodeProtocol, "a RST_STREAM frame of a stream that was never opened")
	}
	if len(f.payload) != 4 {
		return connectionErrorf(http2.ErrCodeFrameSize, "a RST_STREAM frame of %d bytes", len(f.payload))
	}
	call := c.call(f.stream)
	if call == nil {
		return c.in.floods.countUseless("RST_STREAM frames of streams that are closed")
	}
	c.drop(call)
	c.mu.Lock()
	open := len(c.mu.calls)
	c.mu.Unlock()
	return c.in.floods.countReset(open)
}

// drop ends a call that the client has cancelled, or whose stream had a protocol error.
func (c *connection) drop(call *Call) {
	if c.in.latest == call {
		c.in.latest = nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel(call)
}

// cancel ends a call and drops its unfinished request. Only the reader calls it, and holds mu.
func (c *connection) cancel(call *Call) {
	c.release(&call.in)
	if !call.in.dispatched {
		call.handling = false
	}
	c.closeCall(call)
}

// reset sends RST_STREAM and ends the call (RFC 9113, section 5.4.2). It remembers the stream, so that frames already
// on their way are ignored.
func (c *connection) reset(stream uint32, code http2.ErrCode) {
	if call := c.call(stream); call != nil {
		c.drop(call)
	}
	c.in.resets[c.in.reset%len(c.in.resets)] = stream
	c.in.reset++
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.output()
	b.bytes = appendReset(b.bytes, stream, code)
}

// wasReset reports whether a stream is among those that were reset last.
func (in *readerState) wasReset(stream uint32) bool { return slices.Contains(in.resets[:], stream) }

// handleSettings applies the client's settings and acknowledges them.
func (c *connection) handleSettings(f *frame) error {
	if f.stream != 0 {
		return connectionErrorf(http2.ErrCodeProtocol, "a SETTINGS frame of a stream")
	}
	if f.flags.Has(http2.FlagSettingsAck) {
		if len(f.payload) > 0 {
			return connectionErrorf(http2.ErrCodeFrameSize, "an acknowledgement of settings with settings")
		}
		return c.in.floods.countUseless("answers to settings")
	}
	if len(f.payload)%6 != 0 {
		return connectionErrorf(http2.ErrCodeFrameSize, "a SETTINGS frame of %d bytes", len(f.payload))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	window := c.mu.initialWindow
	for p := f.payload; len(p) > 0; p = p[6:] { // each setting is an id of 2 bytes and a value of 4
		id, value := http2.SettingID(binary.BigEndian.Uint16(p)), binary.BigEndian.Uint32(p[2:])
		if err := (http2.Setting{ID: id, Val: value}).Valid(); err != nil {
			code := http2.ErrCodeProtocol
			if id == http2.SettingInitialWindowSize {
				code = http2.ErrCodeFlowControl
			}
			return connectionErrorf(code, "the setting %v is out of its range", http2.Setting{ID: id, Val: value})
		}
		switch id {
		case http2.SettingHeaderTableSize:
			c.mu.headers.limit(value)
		case http2.SettingInitialWindowSize:
			window = int64(value)
		case http2.SettingMaxFrameSize:
			c.mu.frameSize = int(min(value, largestFrame))
		case http2.SettingMaxHeaderListSize:
			c.mu.headers.maxListSize = value
		}
	}
	if delta := window - c.mu.initialWindow; delta != 0 {
		c.mu.initialWindow = window
		for _, call := range c.mu.calls {
			if call.out.window += delta; call.out.window > maxWindow {
				return connectionErrorf(http2.ErrCodeFlowControl, "a new initial window makes that of stream %d too large", call.id)
			}
			c.queue(call)
		}
	}
	b := c.output()
	b.bytes = appendFrameHeader(b.bytes, 0, http2.FrameSettings, http2.FlagSettingsAck, 0)
	if !c.in.gotSettings {
		c.in.gotSettings = true
		if !c.mu.goingAway {
			_ = c.conn.SetReadDeadline(time.Time{}) // the handshake is complete
		}
		return nil
	}
	return c.in.floods.countUseless("SETTINGS frames")
}

// maxWindow is the largest flow-control window (RFC 9113, section 6.9.1).
const maxWindow = 1<<31 - 1

// handleWindowUpdate widens the send window of the connection or of a call, and schedules the call's waiting data.
func (c *connection) handleWindowUpdate(f *frame) error {
	if len(f.payload) != 4 {
		return connectionErrorf(http2.ErrCodeFrameSize, "a WINDOW_UPDATE frame of %d bytes", len(f.payload))
	}
	if f.stream > c.in.newest || f.stream != 0 && f.stream%2 == 0 {
		return connectionErrorf(http2.ErrCodeProtocol, "a WINDOW_UPDATE frame of a stream that was never opened")
	}
	increment := int64(binary.BigEndian.Uint32(f.payload) &^ (1 << 31))
	if f.stream == 0 {
		if increment == 0 {
			return connectionErrorf(http2.ErrCodeProtocol, "a WINDOW_UPDATE frame of 0")
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.mu.window += increment; c.mu.window > maxWindow {
			return connectionErrorf(http2.ErrCodeFlowControl, "the window of the connection becomes too large")
		}
		return nil
	}
	call := c.call(f.stream)
	if call == nil {
		return c.in.floods.countUseless("WINDOW_UPDATE frames of streams that are closed")
	}
	if increment == 0 {
		c.reset(f.stream, http2.ErrCodeProtocol)
		return nil
	}
	c.mu.Lock()
	call.out.window += increment
	tooLarge := call.out.window > maxWindow
	c.queue(call)
	c.mu.Unlock()
	if tooLarge {
		c.reset(f.stream, http2.ErrCodeFlowControl)
	}
	return nil
}

// floodCounters counts frames and calls that clients can abuse. The counts begin anew every second.
type floodCounters struct {
	second  int64
	calls   int // opened calls
	useless int
	resets  int
}

// at clears the counts when a new second has begun.
func (f *floodCounters) at(now time.Time) {
	if second := now.Unix(); second != f.second {
		*f = floodCounters{second: second}
	}
}

// countUseless counts a frame that serves no call. Too many are an error that ends the connection.
func (f *floodCounters) countUseless(what string) error {
	if f.useless++; f.useless > maxUselessFrames+4*f.calls {
		return connectionErrorf(http2.ErrCodeEnhanceYourCalm, "too many %s and the like", what)
	}
	return nil
}

// countReset counts a call that the client has cancelled. open is the number of its other calls.
func (f *floodCounters) countReset(open int) error {
	if f.resets++; f.resets > maxResets+open {
		return connectionErrorf(http2.ErrCodeEnhanceYourCalm, "too many streams were opened and canceled")
	}
	return nil
}
