package daemon_test

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/testkit/membertest"
)

// A client that stops waiting for a lock frees its place, although its token has expired meanwhile.
func TestWaiterOutlivesItsToken(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		m := newLaggingMember(t, "--auth-token-ttl=2")
		ctx, cancel := context.WithTimeout(m.login("root"), 10*time.Second)
		defer cancel()
		for _, wins := range []bool{true, false} { // a KeyValue has the field of the lock's name
			if err := m.conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &mvccpb.KeyValue{Key: []byte("l")}, new(pb.PutRequest)); (err == nil) != wins {
				t.Fatalf("Lock returns %v", err)
			}
		}
		time.Sleep(time.Second)
		r, err := pb.NewKVClient(m.conn).Range(m.login("root"), &pb.RangeRequest{Key: []byte("l/"), RangeEnd: []byte("l0")})
		if r.GetCount() != 1 {
			t.Errorf("the lock has %d keys: %v", r.GetCount(), err)
		}
	})
}
