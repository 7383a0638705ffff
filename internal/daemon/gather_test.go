package daemon_test

import (
	"context"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/membertest"
)

// The renewals of sessions take five entries a second, however many there are.
func TestSessionsShareSyncs(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1, defaultTimeouts...)
		m := c.Leader()
		ctx, stop := context.WithCancel(t.Context())
		var sessions sync.WaitGroup
		for range 60 {
			client := c.Client(m)
			sessions.Go(func() { holdSession(ctx, t, client) })
			time.Sleep(33 * time.Millisecond)
		}
		time.Sleep(time.Second) // the first keep-alive of each session does not wait
		before := m.Node().Status().Index
		time.Sleep(10 * time.Second)
		if entries := m.Node().Status().Index - before; entries > 55 {
			t.Errorf("%d entries in 10 s", entries)
		}
		stop()
		sessions.Wait()
	})
}

// A Go program can open a stream that looks like a session's, and wait for each response. It would lose its leases if
// each of them waited for others.
func TestRenewalsInTurnDoNotGather(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1, defaultTimeouts...)
		leases := clientv3.RetryLeaseClient(c.Client(c.Leader()))
		const count, ttl = 50, 5
		for id := range int64(count) {
			mustSucceed(t)(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id + 1, TTL: ttl}))
		}
		stream, err := leases.LeaseKeepAlive(clientv3.WithRequireLeader(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		began := time.Now()
		for id := range int64(count) {
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id + 1}) // Recv has the error
			if r, err := stream.Recv(); r.GetTTL() != ttl {
				t.Fatalf("lease %d: %v, %v", id+1, r, err)
			}
		}
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("%d renewals in turn took %v of virtual time", count, took)
		}
	})
}

// After a failover, a session sends the renewals of all its leases on a new stream, and is short of time.
func TestRenewalsOfNewStreamDoNotGather(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1, defaultTimeouts...)
		m := c.Leader()
		leases := clientv3.RetryLeaseClient(c.Client(m))
		const count = 5
		for id := range int64(count) {
			mustSucceed(t)(leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id + 1, TTL: 60}))
		}
		time.Sleep(time.Second)
		m.SlowDisk(10 * time.Millisecond) // so all requests arrive before the first response
		stream, err := leases.LeaseKeepAlive(clientv3.WithRequireLeader(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		for id := range int64(count) {
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id + 1}) // Recv has the error
			time.Sleep(time.Millisecond)
		}
		for range count {
			mustSucceed(t)(stream.Recv())
		}
		if took := time.Since(began); took >= 200*time.Millisecond {
			t.Errorf("the first renewals of a stream took %v of virtual time", took)
		}
	})
}

// A renewal waits for others only if it is a session's, follows a response on its stream, and comes in time.
func TestWhichRenewalsGather(t *testing.T) {
	const ms = time.Millisecond
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1, defaultTimeouts...)
		leases := clientv3.RetryLeaseClient(c.Client(c.Leader()))
		session := clientv3.WithRequireLeader(t.Context())
		for name, tc := range map[string]struct {
			ctx         context.Context
			ttl         int64
			pause, wait time.Duration
		}{
			"a session":      {session, 60, 500 * ms, 200 * ms},
			"a short TTL":    {session, 2, 500 * ms, 80 * ms},
			"a late renewal": {session, 2, 1900 * ms, 0},
			"another client": {t.Context(), 60, 500 * ms, 0},
		} {
			lease, _ := leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: tc.ttl})
			stream, err := leases.LeaseKeepAlive(tc.ctx)
			if err != nil {
				t.Fatal(err)
			}
			for i, want := range []time.Duration{0, tc.wait} {
				time.Sleep(tc.pause)
				began := time.Now()
				_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.GetID()}) // Recv has the error
				r, err := stream.Recv()
				if took := time.Since(began); r.GetTTL() != tc.ttl || (took-want).Abs() > 10*ms {
					t.Errorf("%s: request %d got %v, %v after %v, want %v", name, i, r, err, took, want)
				}
			}
		}
	})
}
