package grpcserver

import (
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

// On a connection in use, the answer to a probe is sent with the next data, or soon if there is
// none. A client gets its answer at once if it seldom probes, or has received nothing since its
// last ping.
func TestProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Codec: plainCodec{}, KeepAlive: KeepAlive{MinTime: 1, PermitWithoutStream: true}})
		waiting := make(chan *Call, 1)
		s.HandleDirect("/test.Service/Ask", func(c *Call) bool { waiting <- c; return true })
		s.HandleDirect("/test.Service/Now", func(c *Call) bool { c.Answer([]byte("!")); return true })
		near, far := net.Pipe()
		s.startConnection(far)
		var mu sync.Mutex
		var heard []string // "headers", and the names of answered pings, in the order of arrival
		framer := http2.NewFramer(nil, near)
		go func() {
			for {
				f, err := framer.ReadFrame()
				if err != nil {
					return
				}
				mu.Lock()
				switch f := f.(type) {
				case *http2.HeadersFrame:
					if !f.StreamEnded() {
						heard = append(heard, "headers")
					}
				case *http2.PingFrame:
					heard = append(heard, string(f.Data[:1]))
				}
				mu.Unlock()
			}
		}()
		c := newClient()
		say := func() {
			if _, err := near.Write(c.Bytes()); err != nil {
				t.Fatal(err)
			}
			c.Reset()
			synctest.Wait()
		}
		expect := func(want ...string) {
			t.Helper()
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(heard, want) {
				t.Errorf("the client has heard %q, not %q", heard, want)
			}
			heard = nil
		}
		ping := func(name byte) {
			_ = c.framer.WritePing(false, [8]byte{name})
			say()
		}
		stream := uint32(1)
		call := func(method string) {
			c.open(stream, method, false).say(stream, true, "?")
			stream += 2
			say()
		}
		ask := func() { call("Ask") }
		answer := func() {
			(<-waiting).Answer([]byte("!"))
			synctest.Wait()
		}
		if _, err := near.Write([]byte(http2.ClientPreface)); err != nil {
			t.Fatal(err)
		}
		ask()
		answer()
		expect("headers")
		ping('a') // the first ping is answered at once
		expect("a")
		ask()
		answer()
		ping('b')
		expect("headers") // the answer to b is postponed
		ask()
		expect()
		answer()
		expect("b", "headers")
		ping('c')
		expect()
		time.Sleep(maxPingAckDelay)
		synctest.Wait()
		expect("c")
		ask()
		answer()
		ping('d') // the last ping was long ago
		expect("headers", "d")
		ping('e') // nothing was received since the last ping
		expect("e")
		call("Now")
		_ = c.framer.WritePing(false, [8]byte{'f'})
		call("Now") // in the same read as the ping, and answered by the reader
		expect("headers", "f", "headers")
		_ = near.Close()
		s.Stop()
	})
}
