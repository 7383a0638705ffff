package apisim

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// service is Lock or Election. etcd's API module lacks their messages, so others with the same fields stand in.
type service struct{ name, acquire, release, lost string }

var (
	locks     = service{"lock", "/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock", "session is expired"}
	elections = service{"election", "/v3electionpb.Election/Campaign", "/v3electionpb.Election/Resign", "election: not leader"}
)

// contest is one lock or election.
type contest struct {
	service
	holder atomic.Int64 // the lease of the client that believes to hold it
}

// ask returns the call that acquires the lock. It sets ticket to what giveBack needs.
func (s *contest) ask(c *client, lease int64, ticket *[]byte) call {
	return func(ctx context.Context, conn *grpc.ClientConn) error {
		var response pb.PutRequest
		err := conn.Invoke(ctx, s.acquire, &mvccpb.KeyValue{Key: []byte(s.name), CreateRevision: lease}, &response)
		c.check("retry", err == nil || !strings.Contains(err.Error(), s.lost), "A1: lease %x lives, and its %s fails: %v", lease, s.name, err)
		*ticket = response.Value
		return err
	}
}

func (s *contest) giveBack(ticket []byte) call {
	return func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, s.release, wrapperspb.Bytes(ticket), new(wrapperspb.BytesValue))
	}
}

// compete takes the lock in turn with others, always with the same lease (A1). Its last round begins after the faults.
func (s *contest) compete(c *client) {
	lease := c.grant()
	for last := false; !last; time.Sleep(c.between(0, 300)) {
		last = !c.active()
		var ticket []byte
		if c.retry(s.ask(c, lease, &ticket)) == 0 {
			return
		}
		other := s.holder.Swap(lease)
		c.check("holder", other == 0, "A1: the leases %x and %x both hold the %s", other, lease, s.name)
		time.Sleep(c.between(0, 600))
		_ = c.try(300*time.Millisecond, func(ctx context.Context, conn *grpc.ClientConn) error {
			r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: fmt.Appendf(nil, "%s/%x", s.name, lease)})
			c.check("holder", err != nil || r.Count == 1, "A1: lease %x holds the %s, and its key is gone", lease, s.name)
			return err
		})
		s.holder.CompareAndSwap(lease, 0)
		c.retry(s.giveBack(ticket))
	}
}

// checkFree checks that neither the clients that have finished, nor one that stops waiting, block the lock (A2).
func (s *contest) checkFree(c *client) {
	for range 2 {
		var ticket []byte
		if err := c.try(5*time.Second, s.ask(c, c.grant(), &ticket)); err != nil {
			c.T.Fatalf("A2: nobody holds the %s, and a waiter gets %v", s.name, err)
		}
		err := c.try(c.between(1, 50), s.ask(c, c.grant(), new([]byte)))
		c.check("holder", err != nil, "A1: a second client gets the %s", s.name)
		c.retry(s.giveBack(ticket))
	}
}
