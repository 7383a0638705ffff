package apisim

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	leaseTTL = 3 * time.Second
	// calmTime is how long no fault may follow a response, so that the TTL counts from that response.
	calmTime = 300 * time.Millisecond
	// transit is the time that a response takes to its client.
	transit = 5 * time.Millisecond
)

// holdLeases grants leases, renews some, and asks for each just before it may end (A3).
func (c *client) holdLeases() {
	for c.active() {
		var id int64
		var promised time.Time
		ended := func() {
			c.check("lease", !time.Now().Before(promised), "A3: lease %x has ended %v early", id, time.Until(promised))
		}
		grant := func(ctx context.Context, leases pb.LeaseClient) (int64, error) {
			r, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(leaseTTL.Seconds())})
			id = r.GetID()
			return r.GetTTL(), err
		}
		renew := func(ctx context.Context, leases pb.LeaseClient) (int64, error) {
			ttl, err := keepAlive(ctx, leases, id)
			if err == nil && ttl == 0 {
				ended()
			}
			return ttl, err
		}
		time.Sleep(c.between(50, 1000))
		if promised = c.extend(grant); promised.IsZero() {
			continue
		}
		if c.IntN(2) == 0 {
			time.Sleep(c.between(0, 1500))
			if until := c.extend(renew); until.After(promised) {
				promised = until
			}
		}
		time.Sleep(time.Until(promised) - 20*time.Millisecond)
		c.atAll(c.root, 20*time.Millisecond, func(ctx context.Context, conn *grpc.ClientConn) {
			if r, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id}); err == nil {
				if c.checks.Store("lease", true); r.TTL < 0 {
					ended()
				}
			}
		})
	}
}

// extend makes a grant or a renewal, and returns until when the lease must live because of it, or the zero time.
func (c *client) extend(do func(context.Context, pb.LeaseClient) (ttl int64, err error)) time.Time {
	var ttl int64
	from := time.Now()
	err := c.try(6*time.Second, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		ttl, err = do(ctx, pb.NewLeaseClient(conn))
		return err
	})
	if err != nil || ttl == 0 {
		return time.Time{}
	}
	responded, phase := time.Now().Add(-transit), c.faults.phase.Load()
	if time.Sleep(calmTime); phase%2 == 0 && phase == c.faults.phase.Load() {
		from = responded
	}
	return from.Add(time.Duration(ttl) * time.Second)
}

// keepAlive renews a lease once, and closes its side of the stream before the response.
func keepAlive(ctx context.Context, leases pb.LeaseClient, id int64) (ttl int64, err error) {
	stream, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return 0, err
	}
	_, _ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}), stream.CloseSend() // Recv reports their errors
	r, err := stream.Recv()
	return r.GetTTL(), err
}
