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
		c.checkLivesUntil(id, promised)
	}
}

// checkLivesUntil asks all members for a lease just before it may end (A3).
func (c *client) checkLivesUntil(id int64, promised time.Time) {
	time.Sleep(time.Until(promised) - 20*time.Millisecond)
	c.atAll(c.root, 20*time.Millisecond, func(ctx context.Context, conn *grpc.ClientConn) {
		if r, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id}); err == nil {
			early := time.Until(promised)
			c.check("lease", r.TTL >= 0 || early <= 0, "A3: lease %x has ended %v early", id, early)
		}
	})
}

// checkLeasesEnd checks that no member has a short lease once its TTL has passed without faults or clients (A6).
func (r *run) checkLeasesEnd() {
	time.Sleep(sessionTTL + time.Second)
	for _, m := range r.Members {
		for _, l := range m.Node().Leases().All() {
			short := time.Duration(l.TTL)*time.Second <= sessionTTL
			r.check("end", !short, "A6: %s still has the abandoned lease %x", m.Name, int64(l.ID))
		}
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
	return c.ttlCountsFrom(from).Add(time.Duration(ttl) * time.Second)
}

// ttlCountsFrom returns the time of a response that has just arrived, or that of its request if a fault is near.
func (c *client) ttlCountsFrom(requested time.Time) time.Time {
	responded, phase := time.Now().Add(-transit), c.faults.phase.Load()
	if time.Sleep(calmTime); phase%2 == 0 && phase == c.faults.phase.Load() {
		return responded
	}
	return requested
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
