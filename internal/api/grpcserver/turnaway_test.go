package grpcserver

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// frameClient writes the frames of a test, which may interleave its calls in any way.
type frameClient struct {
	*http2.Framer
	t    *testing.T
	conn *net.TCPConn
}

func newFrameClient(t *testing.T, w *world) frameClient {
	conn, err := net.Dial("tcp", w.listen.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(conn, http2.ClientPreface)
	c := frameClient{http2.NewFramer(conn, conn), t, conn.(*net.TCPConn)}
	_ = c.WriteSettings()
	return c
}

func (c frameClient) open(stream uint32, contentType string, end bool) {
	var block bytes.Buffer
	e := hpack.NewEncoder(&block)
	for _, f := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":authority", "a"}, {":path", "/test.Service/Call"}, {"content-type", contentType}, {"te", "trailers"}} {
		_ = e.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
	}
	_ = c.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: end})
}

func (c frameClient) request(stream uint32, text string) {
	_ = c.WriteData(stream, true, append(appendPrefix(nil, 0, len(text)), text...))
}

// await reads frames until done returns true. It returns the last stream ids of the GOAWAY frames among them.
func (c frameClient) await(done func(http2.Frame) bool) (last []uint32) {
	for {
		f, err := c.ReadFrame()
		if err != nil {
			c.t.Fatal(err)
		}
		if away, ok := f.(*http2.GoAwayFrame); ok {
			last = append(last, away.LastStreamID)
		}
		if done(f) {
			return last
		}
	}
}

// settle returns when the server has read all frames, with the last stream ids of its GOAWAY frames.
func (c frameClient) settle() []uint32 {
	_ = c.WritePing(false, [8]byte{1})
	return c.await(func(f http2.Frame) bool { p, ok := f.(*http2.PingFrame); return ok && p.IsAck() })
}

// turningWorld serves a method that records its requests and never answers. It turns away those that begin with "away".
func turningWorld(t *testing.T) (w *world, handled func() []string) {
	var mu sync.Mutex
	var list []string
	s := New(Options{Codec: plainCodec{}, HTTPHandler: http.NotFoundHandler(),
		TurnAway: func(c *Call) bool { return bytes.HasPrefix(c.Request(), []byte("away")) }})
	s.HandleDirect("/test.Service/Call", func(c *Call) bool {
		mu.Lock()
		defer mu.Unlock()
		list = append(list, string(c.Request()))
		context.AfterFunc(c.Context(), func() { c.Answer() })
		return true
	})
	return serveWorld(t, s), func() []string { mu.Lock(); defer mu.Unlock(); return slices.Clone(list) }
}

// However calls interleave, exactly those up to the last stream id of the GOAWAY reach a handler (T6).
func TestTurnAway(t *testing.T) {
	w, handled := turningWorld(t)
	for seed := range uint64(100) {
		random, c, before := rand.New(rand.NewPCG(seed, 0)), newFrameClient(t, w), len(handled())
		c.open(1, contentType, false)
		c.request(1, "stay 1") // keeps the connection open
		texts, waiting := map[uint32]string{1: "stay 1"}, []uint32{}
		for next := uint32(3); next < 20 || len(waiting) > 0; {
			if next < 20 && (len(waiting) == 0 || random.IntN(2) == 0) {
				c.open(next, contentType, false)
				waiting, next = append(waiting, next), next+2
				continue
			}
			i := random.IntN(len(waiting))
			id := waiting[i]
			if texts[id] = fmt.Sprint("stay ", id); id == 19 || random.IntN(5) == 0 {
				texts[id] = fmt.Sprint("away ", id)
			}
			c.request(id, texts[id])
			waiting = slices.Delete(waiting, i, i+1)
		}
		last := c.settle()
		if len(last) != 1 || last[0] == 19 {
			t.Fatalf("seed %d: the GOAWAY frames name the streams %v", seed, last)
		}
		for id, text := range texts {
			if got := slices.Contains(handled()[before:], text); got != (id <= last[0]) {
				t.Fatalf("seed %d: the last stream is %d, and a handler has got stream %d: %v", seed, last[0], id, got)
			}
		}
		_ = c.conn.Close()
	}
}

// GOAWAY does not drop a request that its client is unable to send again.
func TestTurnAwayKeepsLargeRequests(t *testing.T) {
	w, _ := turningWorld(t)
	c := newFrameClient(t, w)
	c.open(1, contentType, false)
	_ = c.WriteData(1, false, appendPrefix(nil, 0, 256<<10))
	c.open(3, contentType, false)
	c.request(3, "away")
	if last := c.settle(); !slices.Equal(last, []uint32{1}) {
		t.Errorf("the GOAWAY frames name the streams %v", last)
	}
}

// A graceful stop does not raise the last stream id again. A client would take that for an error, and fail its calls.
func TestStopAfterTurnAway(t *testing.T) {
	w, _ := turningWorld(t)
	c := newFrameClient(t, w)
	for i, text := range []string{"stay", "away"} {
		c.open(uint32(2*i+1), contentType, false)
		c.request(uint32(2*i+1), text)
	}
	last := c.settle()
	for _, conn := range w.server.close() {
		conn.drain()
	}
	if last = append(last, c.settle()...); !slices.Equal(last, []uint32{1}) {
		t.Errorf("the GOAWAY frames name the streams %v", last)
	}
}

// A connection that is shared with plain HTTP gets no GOAWAY.
func TestTurnAwayKeepsSharedConnections(t *testing.T) {
	w, handled := turningWorld(t)
	c := newFrameClient(t, w)
	c.open(1, "text/plain", true)
	c.open(3, contentType, false)
	c.request(3, "away")
	if last := c.settle(); len(last) > 0 || len(handled()) != 1 {
		t.Errorf("GOAWAY frames name the streams %v, and the handler has got %q", last, handled())
	}
}

// The handshake's delay holds back the first frame until it is over, or until a request arrives.
func TestHandshakeDelay(t *testing.T) {
	var delay atomic.Int64
	w := newWorld(t, Options{HTTPHandler: http.NotFoundHandler(), HandshakeDelay: func() time.Duration { return time.Duration(delay.Load()) }},
		map[string]func(context.Context, []byte) ([]byte, error){"Echo": echo}, nil)
	delay.Store(int64(time.Hour))
	c := newFrameClient(t, w)
	_ = c.conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	if n, _ := c.conn.Read(make([]byte, 1)); n > 0 {
		t.Fatal("the first frame is not delayed")
	}
	_ = c.conn.SetReadDeadline(time.Now().Add(time.Minute))
	c.open(1, "text/plain", true)
	c.await(func(f http2.Frame) bool { return f.Header().Type == http2.FrameHeaders })
	delay.Store(int64(10 * time.Millisecond))
	if _, err := w.call(within(t), "Echo", []byte("a")); err != nil {
		t.Error(err)
	}
}
