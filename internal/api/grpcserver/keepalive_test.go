package grpcserver

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

// Whichever of interval and timeout is longer, a client that answers each ping in time is pinged once an interval, and
// stays. When it stops answering, its connection is closed an interval and a timeout after its last answer.
func TestKeepAlive(t *testing.T) {
	const timeout, answers = 20 * time.Second, 5
	for _, interval := range []time.Duration{time.Second, timeout / 2, timeout, 3 * timeout} {
		for _, delay := range []time.Duration{0, timeout - time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				s := New(Options{Codec: plainCodec{}, KeepAlive: KeepAlive{Interval: interval, Timeout: timeout}})
				defer s.Stop()
				near, far := net.Pipe()
				defer near.Close()
				s.startConnection(far)
				go func() { _, _ = near.Write(append([]byte(http2.ClientPreface), newClient().Bytes()...)) }()
				framer, pings, spoke := http2.NewFramer(near, near), 0, time.Now()
				for f, err := framer.ReadFrame(); err == nil; f, err = framer.ReadFrame() {
					ping, ok := f.(*http2.PingFrame)
					if !ok {
						continue
					}
					if quiet := time.Since(spoke); quiet != interval {
						t.Errorf("with the interval %v, a ping comes after %v", interval, quiet)
					}
					if pings++; pings <= answers {
						time.Sleep(delay)
						_ = framer.WritePing(true, ping.Data) // the next read fails too
						spoke = time.Now()
					}
				}
				if quiet := time.Since(spoke); pings != answers+1 || quiet != interval+timeout {
					t.Errorf("interval %v, delay %v: closed after %d pings and %v", interval, delay, pings, quiet)
				}
			})
		}
	}
}
