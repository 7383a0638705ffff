package wire

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/testkit/launch"
)

// echo returns the requested key and its length. It refuses the key "refused" and does not answer
// for "waits".
type echo struct{ pb.UnimplementedKVServer }

func (echo) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	switch string(r.Key) {
	case "refused":
		return nil, status.Error(codes.OutOfRange, "not that one")
	case "waits":
		<-ctx.Done()
		return nil, ctx.Err()
	case "token":
		m, _ := metadata.FromIncomingContext(ctx)
		return &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Key: []byte(strings.Join(m["token"], ","))}}}, nil
	}
	return &pb.RangeResponse{Count: int64(len(r.Key)), Kvs: []*mvccpb.KeyValue{{Key: r.Key}, {Key: r.Key, Value: bytes.Repeat(r.Key, 100)}}}, nil
}

// echoes starts a server of echo.
func echoes(t *testing.T) (*grpc.Server, *launch.Member) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	pb.RegisterKVServer(s, echo{})
	go s.Serve(l)
	t.Cleanup(s.Stop)
	return s, &launch.Member{Client: l.Addr().String()}
}

// refuses checks that the caller gets the error of a refusal. runsOut checks the deadline of a
// call, and ends the end of the server.
func refuses(t *testing.T, kv pb.KVClient) {
	t.Helper()
	_, err := kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("refused")})
	if status.Code(err) != codes.OutOfRange || !strings.Contains(err.Error(), "not that one") {
		t.Errorf("a refusal is %v", err)
	}
}

func runsOut(t *testing.T, kv pb.KVClient) {
	t.Helper()
	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := kv.Range(short, &pb.RangeRequest{Key: []byte("waits")}); err != context.DeadlineExceeded {
		t.Errorf("the end of the time is %v", err)
	}
}

func ends(t *testing.T, s *grpc.Server, kv pb.KVClient) {
	t.Helper()
	ended := make(chan error)
	go func() {
		_, err := kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("waits")})
		ended <- err
	}()
	s.Stop()
	if err := <-ended; status.Code(err) != codes.Unavailable && status.Code(err) != codes.Canceled {
		t.Errorf("the end of the server is %v", err)
	}
	if _, err := kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}); status.Code(err) != codes.Unavailable {
		t.Errorf("after the end of the server: %v", err)
	}
}

// TestConnection checks concurrent calls with small and large answers, refusals, deadlines and the
// end of the server.
func TestConnection(t *testing.T) {
	s, v := echoes(t)
	c, err := Connect(v, false)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	kv := pb.NewKVClient(c)
	var wait sync.WaitGroup
	for i := range 10 {
		wait.Go(func() {
			for n := range 20 {
				key := bytes.Repeat([]byte{byte(i)}, 1+n*1500)
				r, err := kv.Range(ctx, &pb.RangeRequest{Key: key})
				if err != nil || r.Count != int64(len(key)) || !bytes.Equal(r.Kvs[0].Key, key) || len(r.Kvs[1].Value) != 100*len(key) {
					t.Errorf("%d bytes: %v", len(key), err)
					return
				}
				a, err := c.List(ctx, &pb.RangeRequest{Key: key})
				if err != nil || a.Keys != 2 || a.Count != len(key) || !bytes.Equal(a.Last, key) || a.More {
					t.Errorf("%d bytes: %+v, %v", len(key), a, err)
					return
				}
			}
		})
	}
	wait.Wait()
	refuses(t, kv)
	if r, err := kv.Range(metadata.AppendToOutgoingContext(ctx, "token", "abc"), &pb.RangeRequest{Key: []byte("token")}); err != nil || string(r.Kvs[0].Key) != "abc" {
		t.Errorf("a token came as %v, %v", r, err)
	}
	runsOut(t, kv)
	ends(t, s, kv)
}

// TestLoneConnection checks the same for a connection with a single client.
func TestLoneConnection(t *testing.T) {
	s, v := echoes(t)
	connect := func() pb.KVClient {
		c, err := Connect(v, true)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return pb.NewKVClient(c)
	}
	ctx := context.Background()
	kv := connect()
	for n := range 20 {
		key := bytes.Repeat([]byte("k"), 1+n*1500)
		r, err := kv.Range(ctx, &pb.RangeRequest{Key: key})
		if err != nil || r.Count != int64(len(key)) || len(r.Kvs[1].Value) != 100*len(key) {
			t.Fatalf("%d bytes: %v", len(key), err)
		}
	}
	refuses(t, kv)
	runsOut(t, kv)
	kv = connect()
	ends(t, s, kv)
}
