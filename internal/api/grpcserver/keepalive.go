package grpcserver

import (
	"math"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

// keepAlive starts a timer that pings a silent client, and closes the connection if the client
// stays silent. stop ends the timer.
func (c *connection) keepAlive() (stop func()) {
	k := c.server.o.KeepAlive
	if k.Interval == math.MaxInt64 {
		return func() {}
	}
	var mu sync.Mutex
	var timer *time.Timer
	var pingedAt time.Time   // of the last ping
	var readBeforePing int64 // lastRead at that time. The ping is unanswered for as long as they are equal.
	stopped := false
	check := func() {
		mu.Lock()
		defer mu.Unlock()
		if stopped {
			return
		}
		lastRead := c.lastRead.Load()
		quiet, left := time.Since(time.Unix(0, lastRead)), k.Timeout-time.Since(pingedAt)
		switch unanswered := lastRead == readBeforePing; {
		case unanswered && left <= 0:
			_ = c.conn.Close()
		case unanswered:
			timer.Reset(min(left, k.Interval)) // if the answer comes, the next ping is due an interval later
		case quiet < k.Interval:
			timer.Reset(k.Interval - quiet)
		default:
			pingedAt, readBeforePing = time.Now(), lastRead
			c.mu.Lock()
			b := c.output()
			b.bytes = appendPing(b.bytes, 0, make([]byte, 8))
			c.wake.Signal()
			c.mu.Unlock()
			timer.Reset(min(k.Timeout, k.Interval))
		}
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(k.Interval, check)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

// pingLimiter counts pings that arrive more often than allowed, as grpc-go does. The count begins anew when the server
// sends headers or data, because a client measures the path with pings whenever it receives some.
type pingLimiter struct {
	last    time.Time
	strikes int
}

// maxPingStrikes is the number of excess pings that are tolerated.
const maxPingStrikes = 2

// ping answers a client's PING, and returns an error if the client pings too often, by grpc-go's rules. A ping that
// follows data from the server measures bandwidth: it is not counted, and its answer may wait for the next write
// (pingAckFirst). The caller holds mu.
func (c *connection) ping(f *frame) error {
	b := c.output()
	b.bytes = appendPing(b.bytes, http2.FlagPingAck, f.payload)
	p, k, now := &c.in.pings, c.server.o.KeepAlive, time.Now()
	since := now.Sub(p.last)
	p.last = now
	if c.mu.headers.sentSincePing {
		c.mu.headers.sentSincePing, p.strikes = false, 0
		b.pingAckFirst = len(b.bytes) == pingBytes && since < maxPingAckDelay
		return nil
	}
	minInterval := k.MinTime
	if len(c.mu.calls) == 0 && !k.PermitWithoutStream {
		minInterval = 2 * time.Hour
	}
	if since < minInterval {
		p.strikes++
	}
	if p.strikes > maxPingStrikes {
		return connectionErrorf(http2.ErrCodeEnhanceYourCalm, "too_many_pings")
	}
	return nil
}
