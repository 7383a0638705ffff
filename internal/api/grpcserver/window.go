package grpcserver

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"golang.org/x/net/http2"
)

// A request that exceeds its call's window waits a round trip for credit. So the first such request widens the windows
// of its connection. But a client sends its requests interleaved. With wide windows, a burst of large requests would
// reach the limits on memory before any is complete, and be refused. So a connection that buffers much gets narrow
// windows again, and its requests queue for credit. The limits on memory (bufferedBytes) do not depend on the windows.

// widening is what a wide window has more than a narrow one.
const widening = wideWindow - callWindow

// windowState is the initial window that the server has last announced. Only the reader uses it.
type windowState struct {
	wide     bool
	narrowed time.Time // when it was last narrowed; zero if never
}

func (w *windowState) size() int {
	if w.wide {
		return wideWindow
	}
	return callWindow
}

// overdraft returns by how much a call may exceed its credit. The client uses the wide window until it has read the
// new setting (RFC 9113, section 6.9.3).
func (w *windowState) overdraft() int {
	if w.wide || w.narrowed.IsZero() {
		return 0
	}
	return widening
}

// adaptWindow widens or narrows the windows after data has arrived for a call.
func (c *connection) adaptWindow(call *Call) {
	w, crowded := &c.in.window, c.buffered.Load() > maxWideBytes
	size := prefixBytes + call.in.length()
	helps := call.stream == nil && !call.in.raw && size > callWindow && size <= wideWindow
	switch {
	case w.wide && crowded:
		c.narrowWindow()
	case !w.wide && helps && !crowded && time.Since(w.narrowed) >= narrowTime:
		w.wide = true
		c.announceWindow(widening)
	}
}

// narrowWindow ends the wide windows, and sees to it that each open call can finish its current message. Extra credit
// is only ever computed for a narrow window, so a call that has asked for it needs no more.
func (c *connection) narrowWindow() {
	c.in.window = windowState{narrowed: time.Now()}
	for _, call := range c.announceWindow(-widening) {
		switch {
		case call.in.ended:
		case call.hasRequest: // with a negative window, a client may hold back even the empty frame that ends its side
			c.returnCredit(call.id, widening)
		default:
			c.requestCredit(call)
		}
	}
}

// announceWindow sends the new initial window. That changes the credit of all open calls too, which it returns.
func (c *connection) announceWindow(change int) (open []*Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.output()
	b.bytes = appendFrameHeader(b.bytes, 6, http2.FrameSettings, 0, 0)
	b.bytes = binary.BigEndian.AppendUint16(b.bytes, uint16(http2.SettingInitialWindowSize))
	b.bytes = binary.BigEndian.AppendUint32(b.bytes, uint32(c.in.window.size()))
	for _, id := range slices.Sorted(maps.Keys(c.mu.calls)) { // the oldest call gets credit first
		call := c.mu.calls[id]
		call.in.credit += change
		open = append(open, call)
	}
	return open
}
