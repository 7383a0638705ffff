package load

import (
	"context"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/stats"
	"holdfast/internal/testkit/launch"
)

// counter is a KV service that counts the puts of each key.
type counter struct {
	pb.KVClient
	puts map[string]int
	last string
	rose int // number of puts with a key higher than all previous ones
}

func (c *counter) Put(_ context.Context, p *pb.PutRequest, _ ...grpc.CallOption) (*pb.PutResponse, error) {
	k := string(p.Key)
	c.puts[k]++
	if k > c.last {
		c.last = k
		c.rose++
	}
	return &pb.PutResponse{}, nil
}

// TestHalfOverwrite checks B5: a load of puts writes every key exactly twice, in random order.
func TestHalfOverwrite(t *testing.T) {
	const n = 1000
	c := &counter{puts: map[string]int{}}
	l := Puts(1, n)
	for i := range n {
		if err := l.Do(context.Background(), API{KVClient: c}, rand.New(rand.NewPCG(1, 1)), i); err != nil {
			t.Fatal(err)
		}
	}
	if len(c.puts) != n/2 {
		t.Errorf("%d keys were put, want %d", len(c.puts), n/2)
	}
	for k, times := range c.puts {
		if times != 2 {
			t.Errorf("%q was put %d times", k, times)
		}
	}
	if c.rose > n/10 {
		t.Errorf("keys are nearly in order: %d of %d exceed all before", c.rose, n)
	}
}

// emptyStore answers the read with which a load checks its connections.
type emptyStore struct{ pb.UnimplementedKVServer }

func (emptyStore) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{}, nil
}

// TestPace checks that at a constant rate, latencies include the time since an operation was due. A
// single client needs 10 ms for each operation, and one is due every 5 ms. So the last of 20 must
// include the accumulated delay.
func TestPace(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	pb.RegisterKVServer(s, emptyStore{})
	go s.Serve(l)
	defer s.Stop()
	v := &launch.Member{Client: l.Addr().String()}
	slow := Load{Clients: 1, Operations: 20, PerSecond: 200, Do: func(context.Context, API, *rand.Rand, int) error {
		time.Sleep(10 * time.Millisecond)
		return nil
	}}
	o, err := slow.Run(context.Background(), v)
	if err != nil || len(o.Latencies) != slow.Operations {
		t.Fatalf("%d operations, %v", len(o.Latencies), err)
	}
	if last := stats.Percentile(o.Latencies, 1); last < 20*10*time.Millisecond-19*5*time.Millisecond {
		t.Errorf("the last operation took %v from when it was due", last)
	}
}
