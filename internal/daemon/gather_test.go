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

// A renewal waits for others only if it is a session's, is not the first of its stream, and comes in time.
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
