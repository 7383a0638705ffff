package grpcserver

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"holdfast/internal/api/requestmem"
)

// TestArrivalTimeout: half a message counts until its time is over, and no longer.
func TestArrivalTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Codec: plainCodec{}})
		s.HandleDirect("/test.Service/Direct", func(c *Call) bool { c.Answer(nil); return true })
		ours, theirs := net.Pipe()
		c := newConnection(s, theirs)
		go c.serve()
		go func() { _, _ = io.Copy(io.Discard, ours) }()
		frames := newClient()
		frames.open(1, "Direct", false)
		_, _ = io.WriteString(ours, http2.ClientPreface)
		_, _ = frames.WriteTo(ours)
		_ = http2.NewFramer(ours, nil).WriteData(1, false, append(appendPrefix(nil, 0, 20_000), make([]byte, 10_000)...))
		time.Sleep(requestmem.ArrivalTimeout - time.Second)
		if n := c.buffered.Load(); n != 10_000 {
			t.Errorf("%d bytes count before the timeout", n)
		}
		time.Sleep(2 * time.Second)
		if n := c.buffered.Load(); n != 0 || c.call(1) != nil {
			t.Errorf("%d bytes count after the timeout, or the call is open", n)
		}
		_ = ours.Close()
		time.Sleep(time.Minute)
		s.Stop()
	})
}
