package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/api/renewal"
	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/testkit/memnet"
)

// A client that sends keep-alives faster than they are processed is slowed down, so that the queue
// is limited.
func TestKeepAlivesAreHeldUp(t *testing.T) { memnet.Virtual(t, testKeepAlivesAreHeldUp) }

func testKeepAlivesAreHeldUp(t *testing.T) {
	f := newFakeNode(t)
	f.propose = func(_ context.Context, c command.Command) (machine.Reply, error) {
		time.Sleep(20 * time.Millisecond) // like a disk
		r, _, _ := command.DecodeLeaseRenew(c.Payload)
		return machine.Reply{Revision: 2, Body: bytes.Repeat([]byte{9}, len(r.IDs))}, nil
	}
	s, address := serve(t, f, Options{})
	ctx, end := context.WithCancel(t.Context())
	defer end()
	const streams = 2
	for range streams {
		k, err := pb.NewLeaseClient(dial(t, address)).LeaseKeepAlive(ctx)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for id := int64(0); k.Send(&pb.LeaseKeepAliveRequest{ID: 1 + id%2}) == nil; id++ {
			}
		}()
		go func() {
			for {
				if _, err := k.Recv(); err != nil {
					return
				}
			}
		}()
	}
	most := 0
	for range 15 {
		time.Sleep(10 * time.Millisecond)
		most = max(most, s.Renewer.Waiting())
	}
	const window = 65535 / 7 // requests that a client may send before the server reads any
	if bound := streams * (renewal.MaxUnanswered + window); most > bound {
		t.Errorf("%d keep-alives wait, and %d are the most that should", most, bound)
	}
}

// Consecutive keep-alives of one lease are one renewal, and each is answered.
func TestRepeatedKeepAlives(t *testing.T) { memnet.Virtual(t, testRepeatedKeepAlives) }

func testRepeatedKeepAlives(t *testing.T) {
	f := newFakeNode(t)
	var renewed [][]byte
	f.propose = func(_ context.Context, c command.Command) (machine.Reply, error) {
		r, _, _ := command.DecodeLeaseRenew(c.Payload)
		var ttls []byte
		for _, id := range r.IDs {
			ttls = append(ttls, 10*byte(id))
		}
		renewed = append(renewed, ttls)
		time.Sleep(10 * time.Millisecond)
		return machine.Reply{Revision: 2, Body: ttls}, nil
	}
	stream := New(f, Options{}).Renewer.NewStream(t.Context(), false, func() {})
	ids := []ident.LeaseID{4, 1, 1, 2, 2, 2, 1, 3}
	for _, id := range ids {
		stream.Renew(id)
		time.Sleep(time.Millisecond) // all but the first arrive during the first command
	}
	time.Sleep(time.Second)
	responses, _, _ := stream.Take(nil)
	if len(responses) != len(ids) {
		t.Fatalf("%d of %d are answered", len(responses), len(ids))
	}
	if len(renewed) != 2 || !bytes.Equal(renewed[1], []byte{10, 20, 10, 30}) {
		t.Errorf("renewed are %v", renewed)
	}
	for i, r := range responses {
		if r.ID != ids[i] || r.TTL != 10*int64(r.ID) {
			t.Errorf("response %d is %+v", i, r)
		}
	}
}

// A keep-alive that keeps timing out is given up when its client leaves, or when the cluster time has run for a minute
// (renewal.L3).
func TestRetriesOfKeepAlivesEnd(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		f := &timedNode{fakeNode: newFakeNode(t)}
		f.propose = func(context.Context, command.Command) (machine.Reply, error) {
			return machine.Reply{}, node.ErrTimeout
		}
		renewer := New(f, Options{}).Renewer
		expect := func(when string, want int) {
			time.Sleep(2 * time.Minute)
			if got := renewer.Waiting(); got != want {
				t.Errorf("%s, %d keep-alives wait; want %d", when, got, want)
			}
		}
		ctx, leave := context.WithCancel(t.Context())
		renewer.NewStream(ctx, false, func() {}).Renew(1)
		stays := renewer.NewStream(t.Context(), false, func() {})
		stays.Renew(2)
		expect("while the cluster time stands still", 2)
		leave()
		expect("after one client has left", 1)
		f.elapsed.Store(uint64(time.Minute))
		expect("after a minute of cluster time", 0)
		if _, over, err := stays.Take(nil); !over || !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("the stream has ended (%v) with %v", over, err)
		}
	})
}

// timedNode has the cluster time that a test sets.
type timedNode struct {
	*fakeNode
	elapsed atomic.Uint64
}

func (n *timedNode) ClusterTime() (uint64, bool) { return n.elapsed.Load(), true }

// A lease whose end is being applied delays neither the other leases of its command nor those of its stream.
func TestUndecidedRenewal(t *testing.T) {
	f := newFakeNode(t)
	var applied atomic.Bool
	f.propose = func(_ context.Context, c command.Command) (machine.Reply, error) {
		r, _, _ := command.DecodeLeaseRenew(c.Payload)
		var ttls []byte
		for _, id := range r.IDs {
			switch {
			case id == 2:
				ttls = append(ttls, 5)
			case applied.Load():
				ttls = append(ttls, 0)
			default:
				ttls = binary.AppendUvarint(ttls, machine.Undecided)
			}
		}
		return machine.Reply{Revision: 2, Body: ttls}, nil
	}
	_, address := serve(t, f, Options{})
	k, err := pb.NewLeaseClient(dial(t, address)).LeaseKeepAlive(timeout(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(k.Send(&pb.LeaseKeepAliveRequest{ID: 1}), k.Send(&pb.LeaseKeepAliveRequest{ID: 2}), k.CloseSend()); err != nil {
		t.Fatal(err)
	}
	for _, want := range [][2]int64{{2, 5}, {1, 0}} {
		if a, err := k.Recv(); err != nil || a.ID != want[0] || a.TTL != want[1] {
			t.Fatalf("the answer is %v, %v; want lease %d with TTL %d", a, err, want[0], want[1])
		}
		applied.Store(true)
	}
	if _, err := k.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ends with %v", err)
	}
}

// A renewal is proposed and answered while the previous command is undecided.
func TestRenewalsOverlap(t *testing.T) {
	f := newFakeNode(t)
	first, second := make(chan struct{}), make(chan struct{})
	f.propose = func(_ context.Context, c command.Command) (machine.Reply, error) {
		if r, _, _ := command.DecodeLeaseRenew(c.Payload); r.IDs[0] == 1 {
			close(first)
			<-second
		}
		return machine.Reply{Revision: 2, Body: []byte{5}}, nil
	}
	_, address := serve(t, f, Options{})
	k, err := pb.NewLeaseClient(dial(t, address)).LeaseKeepAlive(timeout(t))
	if err != nil {
		t.Fatal(err)
	}
	err = k.Send(&pb.LeaseKeepAliveRequest{ID: 1})
	<-first
	if err := errors.Join(err, k.Send(&pb.LeaseKeepAliveRequest{ID: 2})); err != nil {
		t.Fatal(err)
	}
	if a, err := k.Recv(); err != nil || a.ID != 2 {
		t.Errorf("the first answer is %v, %v", a, err)
	}
	close(second)
	if a, err := k.Recv(); err != nil || a.ID != 1 {
		t.Errorf("the second answer is %v, %v", a, err)
	}
}
