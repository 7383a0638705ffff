package grpctest

import (
	"slices"
	"time"

	"golang.org/x/net/http2"
)

// verdict checks the server's reaction to what the client has sent on its newest stream or on the
// connection.
type verdict func(c *client)

// nothing expects that no stream was reset and the connection still works.
func nothing(c *client) {
	c.settle()
	for id, a := range c.answers {
		if a.reset != nil && *a.reset != http2.ErrCodeNo {
			failf("stream %d was reset with %v", id, *a.reset)
		}
	}
	c.works()
}

// success expects that the newest call ends with the status OK.
func success(c *client) {
	c.succeeds(c.newest)
	c.works()
}

// streamError expects that the newest call ends with an error. The server may end the connection
// for the same reason instead (RFC 9113, section 5.4.1), or first answer with an HTTP or gRPC
// status (section 8.1.1).
func streamError(reason http2.ErrCode) verdict {
	return func(c *client) {
		a := c.answer(c.newest)
		over := func() bool { return c.ended != nil || a.over() }
		if !over() && attempt(c.settle) == nil && !over() {
			c.within(time.Second, "error of the stream", over) // the server has handled the frame
		}
		switch {
		case c.ended != nil:
			c.parted(reason)
			return
		case a.reset != nil && *a.reset != http2.ErrCodeNo:
			if !applies(*a.reset, reason) {
				failf("the stream was reset with %v instead of %v", *a.reset, reason)
			}
			if a.again {
				failf("the stream was reset twice, where what was under way is to be discarded (RFC 9113, section 5.4.2)")
			}
		case a.field(":status") == "200" && a.field("grpc-status") == "0":
			failf("the call was served as if nothing was wrong")
		}
		c.works()
	}
}

// connectionError expects that the connection ends with an error.
func connectionError(reason http2.ErrCode) verdict {
	return func(c *client) {
		if attempt(c.settle) == nil && len(c.farewells) == 0 {
			failf("the server goes on as if nothing was wrong")
		}
		c.until("end of the connection", func() bool { return c.ended != nil })
		c.parted(reason)
	}
}

// parted fails unless the server's last GOAWAY has a code that fits reason. Only the reference server (c.silent) may
// close without one.
func (c *client) parted(reason http2.ErrCode) {
	switch {
	case len(c.farewells) > 0:
		if last := c.farewells[len(c.farewells)-1]; !applies(last.code, reason) {
			failf("the connection ended with %v (%s) instead of %v", last.code, last.why, reason)
		}
	case !c.silent:
		failf("the connection ended without a GOAWAY (%v)", c.ended)
	}
}

// discard expects one of the permitted reactions to frames on a closed stream (RFC 9113, section
// 5.1): they are ignored, or treated as an error.
func discard(c *client) {
	id := c.newest
	if failed := attempt(func() { c.settle(); c.works() }); failed != nil {
		if c.ended == nil {
			panic(*failed)
		}
		c.parted(http2.ErrCodeStreamClosed)
		return
	}
	if r := c.answer(id).reset; r != nil && !slices.Contains([]http2.ErrCode{http2.ErrCodeNo, http2.ErrCodeStreamClosed, http2.ErrCodeProtocol}, *r) {
		failf("the stream was reset with %v", *r)
	}
}

// applies reports whether a code is allowed for a reason. PROTOCOL_ERROR and INTERNAL_ERROR always
// are (RFC 9113, section 5.4).
func applies(code, reason http2.ErrCode) bool {
	return code == reason || code == http2.ErrCodeProtocol || code == http2.ErrCodeInternal
}
