package rows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// longTTL is a TTL in seconds. It is longer than any row takes.
const longTTL = 3600

// grants returns a load that grants leases with longTTL. If ids is not nil, it gets their ids.
func grants(clients, number int, ids []int64) load.Load {
	return load.Load{Clients: clients, Operations: number,
		Do: func(ctx context.Context, kv load.API, _ *rand.Rand, n int) error {
			a, err := kv.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: longTTL})
			if err == nil && ids != nil {
				ids[n] = a.ID
			}
			return err
		}}
}

func leaseGrant(ctx context.Context, t *trial) ([]figure, error) {
	return t.measured(ctx, 0, grants(100, t.scale.Leases, nil))
}

// keepAliveStreams is the number of clients that keep leases alive. Each uses its own stream,
// sequentially.
const keepAliveStreams = 1000

// keepAlive measures keep-alives. It renews each of many leases once.
func keepAlive(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	ids := make([]int64, t.scale.Leases)
	if _, err := grants(200, len(ids), ids).Run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	streams, closeStreams, err := openKeepAlives(ctx, v, min(keepAliveStreams, len(ids)))
	if err != nil {
		return nil, err
	}
	defer closeStreams()
	before, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	latencies := make([][]time.Duration, len(streams))
	failures := make([]error, len(streams))
	var wait sync.WaitGroup
	began := time.Now()
	for s, stream := range streams {
		wait.Go(func() {
			for i := s; i < len(ids) && failures[s] == nil; i += len(streams) {
				sent := time.Now()
				failures[s] = refresh(stream, ids[i])
				latencies[s] = append(latencies[s], time.Since(sent))
			}
		})
	}
	wait.Wait()
	wall := time.Since(began)
	if err := errors.Join(failures...); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	after, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	var all []time.Duration
	for _, some := range latencies {
		all = append(all, some...)
	}
	n := float64(len(ids))
	return []figure{
		{metric: "cpu/op", unit: "µs", value: stats.Microseconds(after-before) / n},
		{metric: "rate", unit: "op/s", value: n / wall.Seconds()},
		{metric: "latency p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(all, 0.5))},
		{metric: "latency p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(all, 0.99))},
	}, v.Stop(syscall.SIGTERM)
}

func refresh(stream pb.Lease_LeaseKeepAliveClient, id int64) error {
	if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil && err != io.EOF {
		return err
	}
	a, err := stream.Recv()
	if err == nil && (a.ID != id || a.TTL != longTTL) {
		err = fmt.Errorf("lease %x was refreshed, and the answer is %v", id, a)
	}
	return err
}

// openKeepAlives opens streams, with load.ClientsPerConnection on each connection.
func openKeepAlives(
	ctx context.Context, v *launch.Member, number int,
) (streams []pb.Lease_LeaseKeepAliveClient, closeAll func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var connections []*grpc.ClientConn
	closeAll = func() {
		cancel()
		for _, c := range connections {
			c.Close()
		}
	}
	for i := range number {
		if i%load.ClientsPerConnection == 0 {
			conn, err := v.Dial()
			if err != nil {
				closeAll()
				return nil, nil, err
			}
			connections = append(connections, conn)
		}
		s, err := pb.NewLeaseClient(connections[len(connections)-1]).LeaseKeepAlive(ctx, grpc.WaitForReady(true))
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		streams = append(streams, s)
	}
	return streams, closeAll, nil
}

// expiryTimeout is the time limit for the expiry of all leases.
const expiryTimeout = 10 * time.Minute

// expiry lets many leases with a key each expire within the same second, while one client writes.
func expiry(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	end := time.Now().Add(t.scale.Horizon)
	granting := load.Load{Clients: 200, Operations: t.scale.Leases,
		Do: func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
			// TTLs are whole seconds, so all leases expire within a second after end.
			left := (time.Until(end) + time.Second - 1) / time.Second
			if left < 3 {
				return fmt.Errorf("lease %d of %d could not be granted within %v", n, t.scale.Leases, t.scale.Horizon)
			}
			a, err := kv.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(left)})
			if err != nil {
				return err
			}
			_, err = kv.Put(ctx,
				&pb.PutRequest{Key: fmt.Appendf(nil, "/leased/%d", n), Value: load.Value(r), Lease: a.ID})
			return err
		}}
	if _, err := granting.Run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	select {
	case <-time.After(time.Until(end) - time.Second/2):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	before, err := usage.CPUTime(v.Pid())
	if err != nil {
		return nil, err
	}
	writing := load.RunBeside(ctx, v,
		load.Load{Clients: 1, Do: func(ctx context.Context, kv load.API, r *rand.Rand, n int) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: load.KeyOf(n % 1000), Value: load.Value(r)})
			return err
		}})
	gone, failure := untilGone(ctx, v, end)
	written, err := writing()
	if err = errors.Join(failure, err); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	after, err := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "longest put", unit: "ms", value: stats.Milliseconds(stats.Percentile(written.Latencies, 1))},
		{metric: "put p99", unit: "ms", value: stats.Milliseconds(stats.Percentile(written.Latencies, 0.99))},
		{metric: "until all are gone", unit: "s", value: gone.Seconds()},
		{metric: "cpu/operation", unit: "µs",
			value: stats.Microseconds(after-before) / float64(t.scale.Leases+len(written.Latencies))},
	}, v.Stop(syscall.SIGTERM)
}

// untilGone waits until there are no leased keys, and returns the time since the end of the leases.
func untilGone(ctx context.Context, v *launch.Member, end time.Time) (time.Duration, error) {
	conn, err := v.Dial()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	for {
		a, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("/leased/"), RangeEnd: []byte("/leased0"), CountOnly: true})
		if err != nil {
			return 0, err
		}
		if a.Count == 0 {
			return time.Since(end), nil
		}
		if time.Since(end) > expiryTimeout {
			return 0, fmt.Errorf("%d leases have not ended after %v", a.Count, expiryTimeout)
		}
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
}
