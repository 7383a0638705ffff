package server

import (
	"bytes"
	"context"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/listener"
	"holdfast/internal/testkit/servertest"
)

// A frame is an exact copy of the message.
func TestFrame(t *testing.T) {
	var c Codec
	first, second := []byte("hello "), []byte("world")
	var f frame
	if err := c.Unmarshal(mem.BufferSlice{mem.SliceBuffer(first), mem.SliceBuffer(second)}, &f); err != nil {
		t.Fatal(err)
	}
	first[0] = 'x'
	if string(f.data) != "hello world" || len(f.data) != cap(f.data) {
		t.Errorf("the frame is %q with capacity %d", f.data, cap(f.data))
	}
}

// Other messages are encoded as by the protobuf library, and invalid bytes are an error.
func TestOtherMessages(t *testing.T) {
	var c Codec
	sent := &pb.StatusResponse{Version: "3.7.3", Errors: []string{"a", "b"}}
	data, err := c.Marshal(sent)
	if err != nil {
		t.Fatal(err)
	}
	received := &pb.StatusResponse{}
	if err := c.Unmarshal(data, received); err != nil || !proto.Equal(sent, received) {
		t.Errorf("got %v, %v", received, err)
	}
	if _, err := c.Marshal("text"); err == nil {
		t.Error("a string was encoded")
	}
	if err := c.Unmarshal(data, new(int)); err == nil {
		t.Error("an int was decoded")
	}
}

// The hand-written header equals that of the protobuf library.
func TestHeaderBytes(t *testing.T) {
	for _, n := range []uint64{0, 1, 127, 128, math.MaxInt64, math.MaxUint64} {
		h := newHeader(fakeCluster, fakeMember)
		if n == 0 {
			h = newHeader(0, 0)
		}
		message := &pb.PutResponse{Header: &pb.ResponseHeader{
			ClusterId: uint64(h.cluster), MemberId: uint64(h.member), Revision: int64(n), RaftTerm: n}}
		want, err := proto.MarshalOptions{Deterministic: true}.Marshal(message)
		if err != nil {
			t.Fatal(err)
		}
		got := h.append(nil, int64(n), n)
		if !bytes.Equal(got, want) {
			t.Errorf("%d: got % x, want % x", n, got, want)
		}
		if len(got) > headerBytes {
			t.Errorf("a header has %d bytes, more than %d", len(got), headerBytes)
		}
	}
}

// A large answer is released when the transport frees its last reference, a small one at once, and
// each only once. The buffer of a small answer is not recycled, since the transport does not report
// when it has finished with it.
func TestRelease(t *testing.T) {
	for _, size := range []int{0, 10, 1 << 20} {
		released, recycled := 0, 0
		a := &answer{head: []byte("head"), body: make([]byte, size), release: func() { released++ }, recycle: func() { recycled++ }}
		buffers := a.buffers()
		if buffers.Len() != 4+size {
			t.Errorf("%d bytes came out as %d", 4+size, buffers.Len())
		}
		if size > 1000 {
			buffers.Ref()
			buffers.Free()
			if released+recycled != 0 {
				t.Errorf("%d bytes were given back while the transport still held them", size)
			}
		}
		buffers.Free()
		if released != 1 {
			t.Errorf("%d bytes were given back %d times", size, released)
		}
		if want := min(size/1000, 1); recycled != want {
			t.Errorf("a buffer of %d bytes was used again %d times, want %d", size, recycled, want)
		}
	}
}

// A large answer that the client does not read is released when the call is cancelled, or at the
// latest when the connection ends. So clients that disconnect cannot exhaust the store's budget.
func TestReleaseWithoutAReader(t *testing.T) {
	ca := servertest.NewAuthority(t)
	_, secure := newSecured(t, ca, Options{}, false)
	for _, how := range []string{"cancel", "disconnect", "stop", "cancel over TLS", "disconnect over TLS", "stop over TLS"} {
		how, overTLS := strings.CutSuffix(how, " over TLS")
		released := make(chan struct{}, 2)
		handler := func(_ any, ctx context.Context, _ func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			return &answer{body: make([]byte, 8<<20), release: listener.ReleaseOnClose(ctx, func() { released <- struct{}{} })}, nil
		}
		g := grpc.NewServer(grpc.ForceServerCodecV2(new(Codec)))
		g.RegisterService(&grpc.ServiceDesc{ServiceName: "a", HandlerType: (*any)(nil),
			Methods: []grpc.MethodDesc{{MethodName: "B", Handler: handler}}}, t)
		o, trust := listener.Options{Log: zap.NewNop(), Plain: true, Slots: listener.NewSlots(100), MaxHandshakes: 100}, insecure.NewCredentials()
		if overTLS {
			o.TLS, o.Plain = secure, false
			trust = credentials.NewTLS(ca.Client())
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		p := listener.New(l, o)
		served := make(chan error, 2)
		go func() { served <- p.Run() }()
		go func() { served <- g.Serve(p.HTTP2()) }()
		conn := dial(t, l.Addr().String(), grpc.WithTransportCredentials(trust))
		ctx, cancel := context.WithCancel(timeout(t))
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/a/B")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Header(); err != nil { // the answer has begun
			t.Fatal(err)
		}
		select {
		case <-released:
			t.Fatalf("%s: the answer was given back while the client had not read it", how)
		default:
		}
		switch how {
		case "cancel":
			cancel()
		case "disconnect":
			_ = conn.Close()
		case "stop":
			g.Stop()
		}
		select {
		case <-released:
		case <-time.After(10 * time.Second):
			// grpc-go drops a data frame without freeing it if the call ends after the frame was
			// created and before it was queued. Then the end of the connection releases the answer.
			if how == "cancel" {
				_ = conn.Close()
			}
			select {
			case <-released:
			case <-time.After(10 * time.Second):
				t.Errorf("%s: the answer was never given back", how)
			}
		}
		cancel()
		g.Stop()
		p.Close()
		for range 2 {
			<-served
		}
		if len(released) > 0 {
			t.Errorf("%s: the answer was given back twice", how)
		}
	}
}
