package grpcserver

import (
	"context"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// rawWorld connects a client that can send any frame. The server has a method Direct, which echoes.
// Its answers share the connection window of 64 KiB. flush sends the client's frames and waits
// until the server has handled them.
func rawWorld(t *testing.T, streams map[string]grpc.StreamHandler) (s *connection, c *client, flush func()) {
	w := newWorld(t, Options{MaxReceiveBytes: 40 << 20, KeepAlive: KeepAlive{MinTime: 1, PermitWithoutStream: true}}, nil, streams)
	w.server.HandleDirect("/test.Service/Direct", func(c *Call) bool { c.Answer(c.Request()); return true })
	conn, err := net.Dial("tcp", w.listen.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if _, err := io.WriteString(conn, http2.ClientPreface); err != nil {
		t.Fatal(err)
	}
	c, in := newClient(), http2.NewFramer(nil, conn)
	flush = func() {
		t.Helper()
		_ = c.framer.WritePing(false, [8]byte{}) // written to the buffer
		if _, err := c.WriteTo(conn); err != nil {
			t.Fatal(err)
		}
		for {
			f, err := in.ReadFrame()
			if err != nil {
				t.Fatal(err)
			}
			if _, ok := f.(*http2.PingFrame); ok {
				return
			}
		}
	}
	flush()
	return w.connection(), c, flush
}

// connection returns the only connection.
func (w *world) connection() (c *connection) {
	w.server.mu.Lock()
	defer w.server.mu.Unlock()
	for c = range w.server.mu.connections {
	}
	return c
}

// The connection keeps no reference to cancelled calls whose answers could not be sent.
func TestGivenUpCallsAreForgotten(t *testing.T) {
	s, c, flush := rawWorld(t, nil)
	_ = c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30})
	for id := uint32(1); id < 4000; id += 2 {
		c.open(id, "Direct", false).say(id, true, string(make([]byte, 16_000)))
		if id < 20 || id%64 == 1 {
			flush()
		}
		_ = c.framer.WriteRSTStream(id, http2.ErrCodeCancel)
	}
	flush()
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.mu.sendQueue); n > 100 {
		t.Errorf("%d calls are open, and %d are kept with their requests", len(s.mu.calls), n)
	}
}

// Requests count as held while their calls wait because the client does not read its answers.
func TestWaitingRequestsCount(t *testing.T) {
	s, c, flush := rawWorld(t, nil)
	for id := uint32(1); id < 4000; id += 2 {
		c.open(id, "Direct", false).say(id, true, string(make([]byte, 16_000)))
		if id%64 == 1 {
			flush()
		}
	}
	flush()
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.mu.parked); n == 0 || s.buffered.Load() < int64(n)*16_000 {
		t.Errorf("%d requests of 16,000 bytes wait, and %d bytes are counted", n, s.buffered.Load())
	}
}

// If a large message is cancelled before it got credit, the next one gets it.
func TestLoanGoesToTheNext(t *testing.T) {
	s, c, flush := rawWorld(t, nil)
	for i, size := range []int{20 << 20, 20 << 20, 5 << 20} { // only the first one gets credit
		id := uint32(2*i + 1)
		c.open(id, "Direct", false)
		_ = c.framer.WriteData(id, false, append(appendPrefix(nil, 0, size), 'x'))
	}
	_ = c.framer.WriteRSTStream(3, http2.ErrCodeCancel)
	flush()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.calls[5].extraCredit == 0 {
		t.Error("there is credit for the third, and it does not get it")
	}
}

// The deadline wakes a handler that waits on a stream, even if another goroutine notices the
// deadline first.
func TestDeadlineWakes(t *testing.T) {
	const streams = 20
	var woken sync.WaitGroup
	woken.Add(streams)
	_, c, flush := rawWorld(t, map[string]grpc.StreamHandler{"Wait": func(_ any, s grpc.ServerStream) error {
		defer woken.Done()
		go func() {
			for s.Context().Err() == nil {
				runtime.Gosched()
			}
		}()
		var m []byte
		return s.RecvMsg(&m)
	}})
	for id := uint32(1); id < 2*streams; id += 2 {
		c.open(id, "Wait", false, "grpc-timeout", "50m")
	}
	flush()
	all := make(chan struct{})
	go func() { woken.Wait(); close(all) }()
	select {
	case <-all:
	case <-time.After(10 * time.Second):
		t.Error("not every handler has heard of its deadline")
	}
}

// A stream handler is not asked again before the client has taken its last message.
func TestSpeaksWhenTaken(t *testing.T) {
	var early atomic.Bool
	s := New(Options{Codec: plainCodec{}})
	s.RegisterService(&grpc.ServiceDesc{ServiceName: "test.Service", Streams: []grpc.StreamDesc{{StreamName: "Tell", ServerStreams: true,
		Handler: func(any, grpc.ServerStream) error { return nil }}}}, nil)
	s.HandleStream("/test.Service/Tell", func(c *Call) StreamHandler { return &eager{call: c, early: &early} })
	w := serveWorld(t, s)
	stream, err := w.conn.NewStream(within(t), &grpc.StreamDesc{ServerStreams: true}, "/test.Service/Tell")
	if err != nil {
		t.Fatal(err)
	}
	request := []byte("tell")
	if err := stream.SendMsg(&request); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		var m []byte
		if err := stream.RecvMsg(&m); err != nil {
			t.Fatal(err)
		}
	}
	if early.Load() {
		t.Error("it was asked while its data still waited")
	}
}

// eager is a stream handler that always has another message, and calls Ready before it sends the
// current one.
type eager struct {
	call  *Call
	early *atomic.Bool
}

func (e *eager) Receive([]byte) { e.call.Ready() }
func (e *eager) End(error)      {}

func (e *eager) Flush() {
	e.call.conn.mu.Lock()
	if e.call.out.bytes > 0 {
		e.early.Store(true)
	}
	e.call.conn.mu.Unlock()
	e.call.Ready()
	e.call.Send(nil, make([]byte, 100_000))
}

// A slow client gets its last answer although the server stops.
func TestGracefulStopWaitsForReaders(t *testing.T) {
	began, end := make(chan struct{}), make(chan struct{})
	w := newWorld(t, Options{}, map[string]func(context.Context, []byte) ([]byte, error){"Get": func(context.Context, []byte) ([]byte, error) {
		close(began)
		<-end
		return pattern(250_000), nil
	}}, nil)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = w.server.Serve(narrow{l}) }()
	var slow *pausing
	w.conn, err = grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(1<<28), grpc.WithInitialConnWindowSize(1<<28), grpc.WithDefaultCallOptions(grpc.ForceCodecV2(plainCodec{})),
		grpc.WithContextDialer(func(_ context.Context, address string) (net.Conn, error) {
			c, err := net.Dial("tcp", address)
			if err != nil {
				return nil, err
			}
			slow = &pausing{Conn: c}
			return slow, c.(*net.TCPConn).SetReadBuffer(32 << 10)
		}))
	if err != nil {
		t.Fatal(err)
	}
	defer w.conn.Close()
	done := make(chan error, 1)
	go func() { _, err := w.call(within(t), "Get", nil); done <- err }()
	<-began
	c := w.connection()
	go w.server.GracefulStop()
	for leaving := false; !leaving; time.Sleep(time.Millisecond) {
		c.mu.Lock()
		leaving = c.mu.goingAway // the client has answered the ping after the first GOAWAY
		c.mu.Unlock()
	}
	slow.pause.Lock()
	close(end)
	time.Sleep(2*closeTimeout + closeTimeout/2) // the test is about a pause of this length
	slow.pause.Unlock()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// pausing is a connection whose reads can be suspended.
type pausing struct {
	net.Conn
	pause sync.RWMutex
}

func (p *pausing) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b[:min(len(b), 1000)])
	p.pause.RLock()
	defer p.pause.RUnlock()
	return n, err
}

// narrow accepts connections with small write buffers, as on a slow path.
type narrow struct{ net.Listener }

func (n narrow) Accept() (net.Conn, error) {
	c, err := n.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return c, c.(*net.TCPConn).SetWriteBuffer(32 << 10)
}
