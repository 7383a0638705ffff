package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"

	"holdfast/internal/testkit/memnet"
	"holdfast/internal/testkit/seed"
)

const farRoundTrip = 70 * time.Millisecond

// limitedClaim has room for what narrow windows and their credit let arrive in these tests.
type limitedClaim struct{ bytes atomic.Int64 }

func (c *limitedClaim) Add(n int64) { c.bytes.Add(n) }
func (c *limitedClaim) Close()      {}

func (c *limitedClaim) Check(n, _ int64) error {
	if c.bytes.Load()+n > maxLargeBytes+connectionWindow+maxWideBytes {
		return errors.New("no room")
	}
	return nil
}

// newFarWorld serves Check and the stream Checks, which accept the beginnings of whole, over a long link.
func newFarWorld(t *testing.T, whole []byte) *world {
	check := func(receive func(any) error) error {
		var request []byte
		if err := receive(&request); err != nil || bytes.HasPrefix(whole, request) {
			return err
		}
		return errors.New("wrong data")
	}
	s := New(Options{Codec: plainCodec{}, Claim: func(*peer.Peer) Claim { return new(limitedClaim) }})
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: "test.Service",
		Methods: []grpc.MethodDesc{{MethodName: "Check",
			Handler: func(_ any, _ context.Context, read func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
				return new([]byte), check(read)
			}}},
		Streams: []grpc.StreamDesc{{StreamName: "Checks", ClientStreams: true, ServerStreams: true,
			Handler: func(_ any, stream grpc.ServerStream) (err error) {
				for err == nil {
					if err = check(stream.RecvMsg); err == nil {
						err = stream.SendMsg(new([]byte))
					}
				}
				return err
			}}},
	}, nil)
	network := memnet.Of(t)
	here, there := network.Host("client"), network.Host("server")
	network.Delay(here, there, farRoundTrip/2)
	network.Delay(there, here, farRoundTrip/2)
	l, err := there.Listen("tcp", there.FreeAddress())
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	dial := func(ctx context.Context, address string) (net.Conn, error) { return here.Dial(ctx, "tcp", address) }
	conn, err := grpc.NewClient("passthrough:"+l.Addr().String(), grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(plainCodec{})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &world{t, s, conn, l}
}

// After the first large request, the next one takes one round trip. A burst of them, of any sizes and beside streams,
// waits for credit instead of being refused. Later the windows are wide again.
func TestWindowsFollowTheRequests(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		whole := pattern(3 << 20)
		w := newFarWorld(t, whole)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		send := func(size int) time.Duration {
			began := time.Now()
			if _, err := w.call(ctx, "Check", whole[:size]); err != nil {
				t.Errorf("%d bytes: %v", size, err)
			}
			return time.Since(began)
		}
		both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
		stream, err := w.conn.NewStream(ctx, both, "/test.Service/Checks")
		if err != nil {
			t.Fatal(err)
		}
		for _, burst := range []int{70, 5, 0} {
			send(100_000)
			if took := send(100_000); took > farRoundTrip*6/5 {
				t.Errorf("before a burst of %d, a request takes %v", burst, took)
			}
			var calls sync.WaitGroup
			for range burst {
				size := seed.Rand(t).IntN(len(whole))
				calls.Go(func() { send(size) })
			}
			for range 3 {
				if err := stream.SendMsg(new(whole[:seed.Rand(t).IntN(len(whole))])); err != nil {
					t.Error(err)
				}
			}
			for range 3 {
				if err := stream.RecvMsg(new([]byte)); err != nil {
					t.Error(err)
				}
			}
			calls.Wait()
			time.Sleep(narrowTime)
		}
	})
}
