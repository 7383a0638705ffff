package server

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/config"
	"holdfast/internal/testkit/memnet"
)

// A keep-alive stream that requires a leader ends when there has been none for three election
// timeouts, and not earlier. A stream that does not require one stays open. The same holds for the
// streams of every service.
func TestStreamsWithoutLeader(t *testing.T) { memnet.Virtual(t, testStreamsWithoutLeader) }

func testStreamsWithoutLeader(t *testing.T) {
	const election = 20 * time.Millisecond
	f := newFakeNode(t).execute()
	_, address := serve(t, f, Options{Settings: config.Config{ElectionTimeout: election}})
	c := dial(t, address)
	led := metadata.AppendToOutgoingContext(timeout(t), rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	wants, err := pb.NewLeaseClient(c).LeaseKeepAlive(led)
	if err != nil {
		t.Fatal(err)
	}
	stays, err := pb.NewLeaseClient(c).LeaseKeepAlive(timeout(t))
	if err != nil {
		t.Fatal(err)
	}
	alive := func(s pb.Lease_LeaseKeepAliveClient) error {
		if err := s.Send(&pb.LeaseKeepAliveRequest{ID: 5}); err != nil {
			return err
		}
		_, err := s.Recv()
		return err
	}
	for range 3 {
		if err := alive(wants); err != nil {
			t.Fatal(err)
		}
		if err := alive(stays); err != nil {
			t.Fatal(err)
		}
	}
	lost := time.Now()
	f.set(func(f *fakeNode) { f.mu.status.Leader, f.mu.status.Leaderless = 0, lost })
	if _, err := wants.Recv(); !sameStatus(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("without a leader the stream ends with %v", err)
	}
	if took := time.Since(lost); took < 3*election {
		t.Errorf("it ended after %v", took)
	}
	if err := alive(stays); err != nil {
		t.Errorf("the other stream ends with %v", err)
	}
	late, err := pb.NewLeaseClient(c).LeaseKeepAlive(led)
	if err == nil {
		_, err = late.Recv()
	}
	if !sameStatus(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("a new stream ends with %v", err)
	}
}
