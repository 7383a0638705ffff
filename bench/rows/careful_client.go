package rows

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/internal/testkit/launch"
)

// What a careful client does: at each step a put that it watches, a list and a keep-alive.
const (
	carefulStep       = 100 * time.Millisecond
	carefulTTL        = 5 // seconds
	carefulListKeys   = 100
	carefulValueBytes = 10_000 // so its list counts as a large answer
	carefulList       = "/careful/list/"
)

// carefulWaits is what a careful client has experienced.
type carefulWaits struct {
	longest time.Duration // of a put, an event, a list or a keep-alive
	renewal time.Duration // the longest of a keep-alive
	err     error         // the first error; a lost lease is one
}

// A carefulClient uses a server lightly, on a connection of its own.
type carefulClient struct {
	conn  *grpc.ClientConn
	key   []byte
	lease int64

	mu    sync.Mutex
	waits carefulWaits
}

func prefixRange(prefix string) *pb.RangeRequest {
	end := []byte(prefix)
	end[len(end)-1]++
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: end}
}

// startCareful starts a careful client. The keys of its list must exist. If login is set, it also logs in as
// root again and again. stop ends the client after its current requests.
func startCareful(ctx context.Context, v *launch.Member, login bool) (stop func() carefulWaits, err error) {
	c := &carefulClient{}
	if c.conn, err = v.Dial(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	end := func() {
		cancel()
		c.conn.Close()
	}
	steps, err := c.prepare(ctx, login)
	if err != nil {
		end()
		return nil, fmt.Errorf("start a careful client: %w", err)
	}
	over := make(chan struct{})
	var running sync.WaitGroup
	for name, step := range steps {
		running.Go(func() {
			for last := false; !last && c.timed(name, step); {
				select {
				case <-over:
					last = true
				case <-time.After(carefulStep):
				}
			}
		})
	}
	return func() carefulWaits {
		defer end()
		close(over)
		defer time.AfterFunc(load.StartTimeout, cancel).Stop()
		running.Wait()
		// The put fails if the lease has ended.
		c.timed("put", steps["put"])
		return c.waits
	}, nil
}

// timed runs a step and records its duration. It reports whether the step has succeeded.
func (c *carefulClient) timed(name string, step func() error) bool {
	began := time.Now()
	err := step()
	took := time.Since(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	if name != "login" { // that takes as long as the password hash
		c.waits.longest = max(c.waits.longest, took)
	}
	if name == "keep-alive" {
		c.waits.renewal = max(c.waits.renewal, took)
		if err == nil && took >= carefulTTL*time.Second {
			err = fmt.Errorf("it was answered after %v, when a client has given its lease up", took.Round(time.Millisecond))
		}
	}
	if err != nil && c.waits.err == nil {
		c.waits.err = fmt.Errorf("%s: %w", name, err)
	}
	return err == nil
}

// prepare grants the lease, opens the streams, and returns the steps by name.
func (c *carefulClient) prepare(ctx context.Context, login bool) (_ map[string]func() error, err error) {
	steps := map[string]func() error{}
	if login {
		anonymous, auth := ctx, pb.NewAuthClient(c.conn)
		if ctx, err = as(anonymous, auth, "user"); err != nil {
			return nil, err
		}
		steps["login"] = func() error { _, err := as(anonymous, auth, "root"); return err }
	}
	kv, leases := pb.NewKVClient(c.conn), pb.NewLeaseClient(c.conn)
	granted, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: carefulTTL})
	if err != nil {
		return nil, err
	}
	c.lease, c.key = granted.ID, fmt.Appendf(nil, "/careful/%x", granted.ID)
	renewals, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	events, err := pb.NewWatchClient(c.conn).Watch(ctx)
	if err == nil {
		err = events.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: c.key}}})
	}
	if err == nil {
		_, err = events.Recv()
	}
	steps["put"] = func() error {
		put, err := kv.Put(ctx, &pb.PutRequest{Key: c.key, Value: []byte("v"), Lease: c.lease})
		if err != nil {
			return err
		}
		a, err := events.Recv()
		if err == nil && (len(a.Events) == 0 || a.Events[0].Kv.ModRevision != put.Header.Revision) {
			err = fmt.Errorf("after revision %d the watch has sent %v", put.Header.Revision, a)
		}
		return err
	}
	steps["list"] = func() error {
		a, err := kv.Range(ctx, prefixRange(carefulList))
		if err == nil && len(a.Kvs) != carefulListKeys {
			err = fmt.Errorf("it has %d keys instead of %d", len(a.Kvs), carefulListKeys)
		}
		return err
	}
	steps["keep-alive"] = func() error {
		_ = renewals.Send(&pb.LeaseKeepAliveRequest{ID: c.lease}) // Recv returns the cause of a failure
		a, err := renewals.Recv()
		if err == nil && a.TTL != carefulTTL {
			err = fmt.Errorf("the lease is lost: the answer is %v", a)
		}
		return err
	}
	return steps, err
}
