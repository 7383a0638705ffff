package kubeload

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/wire"
)

const (
	// eventsPerLease is the maximal number of events for which an apiserver uses one lease.
	eventsPerLease = 1000
	// leaseShare is the share of its TTL during which a lease is used for new events.
	leaseShare = 0.05
	// firstLease is the id of the first lease. The generator chooses the ids, so it does not have
	// to read the answers.
	firstLease = 1 << 40
)

// eventLeases has the leases of events. One is in use, while the next one is being granted. Only
// the writer's goroutine uses the fields, except spare and asked.
type eventLeases struct {
	conn *wire.Connection
	ttl  time.Duration
	each int // number of events per lease

	granted int
	current int64
	used    int          // number of events with the current lease
	spare   atomic.Int64 // next lease, or 0
	asked   atomic.Bool  // the next lease has been requested
}

// newEventLeases grants the first lease. perSecond is the rate of events.
func newEventLeases(
	ctx context.Context, conn *wire.Connection, ttl time.Duration, perSecond int,
) (*eventLeases, error) {
	l := &eventLeases{conn: conn, ttl: max(ttl, time.Second)}
	l.each = min(max(int(leaseShare*l.ttl.Seconds()*float64(perSecond)), 1), eventsPerLease)
	request := l.request()
	l.current = request.ID
	if _, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, request); err != nil {
		return nil, fmt.Errorf("grant the first lease: %w", err)
	}
	return l, nil
}

func (l *eventLeases) request() *pb.LeaseGrantRequest {
	l.granted++
	return &pb.LeaseGrantRequest{ID: firstLease + int64(l.granted), TTL: int64(l.ttl / time.Second)}
}

// take returns the lease for an event. If necessary, it requests the next lease.
func (l *eventLeases) take() (int64, error) {
	if next := l.spare.Load(); l.used >= l.each && next != 0 {
		l.current, l.used = next, 0
		l.spare.Store(0)
	}
	l.used++
	if l.spare.Load() != 0 || l.asked.Swap(true) {
		return l.current, nil
	}
	request := l.request()
	b, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, wire.PreludeBytes), request)
	if err != nil {
		return 0, err
	}
	k := &wire.Call{Request: b}
	k.Then = func(err error) {
		if err == nil && k.Code == codes.OK {
			l.spare.Store(request.ID)
		}
		l.asked.Store(false)
	}
	_, err = l.conn.Begin("/etcdserverpb.Lease/LeaseGrant", k)
	return l.current, err
}

// drop stops the use of a lease that has expired.
func (l *eventLeases) drop(lease int64) {
	if l.current == lease {
		l.used = l.each
	}
}
