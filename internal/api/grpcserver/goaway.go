package grpcserver

import (
	"time"

	"golang.org/x/net/http2"
)

// goAwayPingData is the payload of the ping that follows the first GOAWAY. Its answer shows that the
// client has seen the GOAWAY.
var goAwayPingData = [8]byte{'g', 'o', 'o', 'd', ' ', 'b', 'y', 'e'}

// goAwayPingTimeout is how long drain waits for the answer to goAwayPingData.
const goAwayPingTimeout = 5 * time.Second

// drain ends the connection after its running calls. It sends GOAWAY twice. The first asks the
// client to connect elsewhere, while calls that are already on their way are still served. The
// second names the last call that was accepted (RFC 9113, section 6.8).
func (c *connection) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.goAwayPing != nil || c.mu.goingAway || c.mu.ended {
		return
	}
	c.mu.goAwayPing = goAwayPingData[:]
	b := c.output()
	b.bytes = appendGoAway(b.bytes, 1<<31-1, http2.ErrCodeNo, "graceful_stop")
	b.bytes = appendPing(b.bytes, 0, c.mu.goAwayPing)
	c.wake.Signal()
	time.AfterFunc(goAwayPingTimeout, c.sendFinalGoAway)
}

// sendFinalGoAway refuses new calls, and ends the connection when the last call has ended.
func (c *connection) sendFinalGoAway() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.goingAway || c.mu.ended {
		return
	}
	c.mu.goingAway = true
	b := c.output()
	b.bytes = appendGoAway(b.bytes, c.mu.newest, http2.ErrCodeNo, "graceful_stop")
	c.wake.Signal()
	c.closeIfDrained()
}

// closeIfDrained ends a draining connection that has no calls. The client closes it; if not, the reader
// stops after closeTimeout. Pending data is written before. The caller holds mu.
func (c *connection) closeIfDrained() {
	if c.mu.goingAway && !c.mu.ended && len(c.mu.calls) == 0 {
		_ = c.conn.SetReadDeadline(time.Now().Add(closeTimeout))
	}
}
