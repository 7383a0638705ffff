package apisim

import (
	"context"
	"errors"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/membertest"
)

const sessionTTL = 5 * time.Second

// session is a lease with a keep-alive stream that the members take for that of clientv3. It has one request open at a
// time, so it knows the request of each response.
type session struct {
	*client
	id       int64
	stream   pb.Lease_LeaseKeepAliveClient
	promised time.Time // the lease must live until then
	deadline time.Time // clientv3 would give the lease up then
	gaveUp   bool      // a response has come after the deadline
	interim  int       // the number of interim responses

	leader *membertest.Member // nil if the leader may change
}

// openSession grants a lease, and opens a stream that lasts as long as ctx.
func (c *client) openSession(ctx context.Context, conn *grpc.ClientConn) (*session, error) {
	leases, requested := pb.NewLeaseClient(conn), time.Now()
	granted, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(sessionTTL.Seconds())})
	if err != nil {
		return nil, err
	}
	s := &session{client: c, id: granted.ID, promised: requested.Add(sessionTTL), deadline: time.Now().Add(sessionTTL)}
	s.stream, err = leases.LeaseKeepAlive(metadata.AppendToOutgoingContext(ctx,
		rpctypes.MetadataClientAPIVersionKey, "3.7", rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader))
	return s, err
}

// renew sends a keep-alive, and reads responses until one has the whole TTL.
func (s *session) renew() error {
	requested := time.Now()
	_ = s.stream.Send(&pb.LeaseKeepAliveRequest{ID: s.id}) // Recv has the error
	for {
		r, err := s.stream.Recv()
		if err != nil {
			return err
		}
		now, ttl := time.Now(), time.Duration(r.TTL)*time.Second
		s.gaveUp, s.deadline = s.gaveUp || now.After(s.deadline), now.Add(ttl)
		switch ttl {
		case 0:
			s.check("lease", !now.Before(s.promised), "A3: session %x has ended %v early", s.id, s.promised.Sub(now))
			return errors.New("the lease has ended")
		case sessionTTL:
			s.promise(s.ttlCountsFrom(requested).Add(ttl))
			return nil
		}
		s.interim++
		if s.leader != nil {
			s.checkCommitted(ttl)
		}
		s.promise(now.Add(ttl - transit))
	}
}

// checkCommitted checks that an interim TTL would hold if all uncommitted entries were lost (A3). A client rarely sees
// a small excess, because the election that loses them also pauses the countdown.
func (s *session) checkCommitted(ttl time.Duration) {
	elapsed := s.leader.Node().Applied().Elapsed
	l, _ := s.leader.Node().Leases().Get(ident.LeaseID(s.id))
	left := time.Duration(l.Deadline) - time.Duration(elapsed)
	s.check("lease", ttl <= left+transit, "A3: session %x gets %v, and only %v are committed", s.id, ttl, left)
}

func (s *session) promise(until time.Time) {
	if until.After(s.promised) {
		s.promised = until
	}
}

// renewUntil renews about as often as clientv3 does.
func (s *session) renewUntil(end time.Time) error {
	for ; time.Now().Before(end); time.Sleep(s.between(1700, 2100) - calmTime) {
		if err := s.renew(); err != nil {
			return err
		}
	}
	return nil
}

// holdSessions keeps one lease after another alive for a while, and checks all that its responses have promised (A3).
// Some streams close at any moment, and the others stay open after their last request (A6).
func (c *client) holdSessions() {
	var checks sync.WaitGroup
	defer checks.Wait()
	for ; c.active(); time.Sleep(c.between(50, 500)) {
		ctx, closeStream := context.WithCancel(c.root)
		c.T.Cleanup(closeStream)
		lasts := c.between(1000, 7000)
		if c.IntN(3) > 0 {
			time.AfterFunc(lasts, closeStream)
		}
		if s, err := c.openSession(ctx, c.conns[c.IntN(len(c.conns))]); err == nil {
			_ = s.renewUntil(time.Now().Add(lasts)) // a fault may end the stream
			checks.Go(func() { c.checkLivesUntil(s.id, s.promised) })
		}
	}
}

// outlastStall holds a session at each voter and observer while a majority stalls for longer than the TTL (A7).
// Followers can serve those only with peer calls.
func (c *client) outlastStall() {
	before, lasts := c.between(2100, 4000), c.between(5000, 12_000)
	end := time.Now().Add(before + lasts + time.Second)
	leader := c.Leader()
	var sessions sync.WaitGroup
	for _, conn := range c.conns {
		holder := c.fork()
		sessions.Go(func() {
			time.Sleep(holder.between(0, 2000))
			s, err := holder.openSession(c.root, conn)
			if err == nil {
				s.leader = leader
				err = s.renewUntil(end)
			}
			kept := err == nil && !s.gaveUp && s.interim > 0
			c.check("stall", kept, "A7: at %s, the session %+v ends with %v", conn.Target(), s, err)
		})
	}
	time.Sleep(before)
	c.stallMajority()
	time.Sleep(lasts)
	c.resumeDisks()
	sessions.Wait()
}
