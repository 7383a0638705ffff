package main

import (
	"context"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		values []float64
		want   float64
	}{{nil, 0}, {[]float64{3}, 3}, {[]float64{9, 1, 5}, 5}, {[]float64{4, 1, 2, 9}, 3}} {
		if got := median(c.values); got != c.want {
			t.Errorf("median of %v is %v, want %v", c.values, got, c.want)
		}
	}
}

func TestPercentile(t *testing.T) {
	hundred := make([]time.Duration, 100)
	for i := range hundred {
		hundred[i] = time.Duration(100 - i)
	}
	for _, c := range []struct {
		share float64
		want  time.Duration
	}{{0, 1}, {0.5, 50}, {0.99, 99}, {0.991, 100}, {1, 100}} {
		if got := percentile(hundred, c.share); got != c.want {
			t.Errorf("%v of 1 to 100 is %d, want %d", c.share, got, c.want)
		}
	}
	if got := percentile(nil, 0.5); got != 0 {
		t.Errorf("of none: %v", got)
	}
}

// TestCPUTime checks that cpuTime returns the CPU time of a process and not the elapsed time.
func TestCPUTime(t *testing.T) {
	times := func() (ours, all time.Duration) {
		all, err := cpuTime(os.Getpid())
		if err != nil {
			t.Fatal(err)
		}
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano()), all
	}
	before, first := times()
	for sum, now := 0, before; now < before+50*time.Millisecond; now, _ = times() {
		sum += sum
	}
	after, last := times()
	if took, want := last-first, after-before; took < want*8/10 || took > want*12/10 {
		t.Errorf("%v, and the process says that it was %v", took, want)
	}
	if _, err := cpuTime(1<<22 + 1); err == nil {
		t.Error("a process that there is not has a time")
	}
}

// TestParseStatus checks the unit of VmRSS.
func TestParseStatus(t *testing.T) {
	got, err := parseStatus([]byte("Name:\tx\nVmHWM:\t  9 kB\nVmRSS:\t    1024 kB\n"), "VmRSS:")
	if err != nil || got != 1<<20 {
		t.Errorf("%d, %v; want 1 MiB", got, err)
	}
	if _, err := parseStatus([]byte("Name:\tx\n"), "VmRSS:"); err == nil {
		t.Error("a status without VmRSS was taken")
	}
}

// TestParseIdle checks that waiting for a disk counts as idle, and that the cores are
// distinguished.
func TestParseIdle(t *testing.T) {
	content := []byte("cpu  9 9 9 900 90 9\ncpu1 9 9 9 500 70 9\ncpu12 9 9 9 300 20 9\n")
	if got, err := parseIdle(content, 1); got != 5700*time.Millisecond || err != nil {
		t.Errorf("core 1 was idle for %v, %v", got, err)
	}
	if _, err := parseIdle(content, 2); err == nil {
		t.Error("a core that is not there was idle")
	}
}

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
	l := puts(1, n)
	for i := range n {
		if err := l.do(context.Background(), api{KVClient: c}, rand.New(rand.NewPCG(1, 1)), i); err != nil {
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

// TestPace checks that at a constant rate, latencies include the time since an operation was due. A
// single client needs 10 ms for each operation, and one is due every 5 ms. So the last of 20 must
// include the accumulated delay.
func TestPace(t *testing.T) {
	_, v := echoes(t)
	slow := load{clients: 1, operations: 20, perSecond: 200, do: func(context.Context, api, *rand.Rand, int) error {
		time.Sleep(10 * time.Millisecond)
		return nil
	}}
	o, err := slow.run(context.Background(), v)
	if err != nil || len(o.latencies) != slow.operations {
		t.Fatalf("%d operations, %v", len(o.latencies), err)
	}
	if last := percentile(o.latencies, 1); last < 20*10*time.Millisecond-19*5*time.Millisecond {
		t.Errorf("the last operation took %v from when it was due", last)
	}
}
