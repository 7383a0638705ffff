package browseapi_test

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/slots"
)

// Queues applies the rule of the command lock, and finds kept slots with and without a lease.
func TestQueuesOfSemaphores(t *testing.T) {
	w := newWorld(t, permission(authpb.Permission_READ, "kept/", "kept0"))
	for id := range int64(4) {
		if _, err := pb.NewLeaseClient(w.conn).LeaseGrant(w.as("root"), &pb.LeaseGrantRequest{ID: id + 1, TTL: 600}); err != nil {
			t.Fatal(err)
		}
	}
	for _, k := range []struct {
		key          string
		lease, limit int64 // without a limit, the value is empty
	}{
		{"kept/@a", 0, 2}, {"kept/@b", 0, 2}, {"kept/@c", 0, 2},
		{"mixed/1", 1, 3}, {"mixed/@timed", 2, 3}, {"mixed/3", 3, 0}, {"mixed/4", 4, 3},
		{"nest/sub/@a", 0, 3}, {"nest/1", 1, 3},
		{"plain/1", 1, 3}, {"plain/config", 0, 0}, {"plain/2", 2, 3},
		{"users/@ann", 0, 0}, {"users/@bob", 1, 0},
	} {
		put := &pb.PutRequest{Key: []byte(k.key), Lease: k.lease}
		if k.limit > 0 {
			put.Value = []byte(slots.Ticket{Holder: "m", Limit: int(k.limit), Since: time.Now()}.Encode())
		}
		if _, err := w.kv.Put(w.as("root"), put); err != nil {
			t.Fatal(err)
		}
	}
	for user, want := range map[string]string{
		"root":  "kept 2 of 3; mixed 2 of 4; nest 0 of 1; nest/sub 1 of 1; plain 1 of 2; ",
		"alice": "kept 2 of 3; ",
		"bob":   "",
	} {
		r, err := holdfastpb.NewBrowseClient(w.conn).Queues(w.as(user), &holdfastpb.QueuesRequest{})
		got := ""
		for _, q := range r.GetQueues() {
			got += fmt.Sprintf("%s %d of %d; ", q.Name, q.Holders, q.All)
		}
		if err != nil || got != want || r.Incomplete {
			t.Errorf("%s sees %s (%v), want %s", user, got, err, want)
		}
	}
}

// A search that ends before the last key says so, and a prefix finds the slot.
func TestQueuesAmongManyKeys(t *testing.T) {
	w := newWorld(t)
	for i := range 160 {
		txn := &pb.TxnRequest{}
		for j := range 128 {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "a/%d/%d", i, j)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		if _, err := w.kv.Txn(w.as("root"), txn); err != nil {
			t.Fatal(err)
		}
	}
	ticket := slots.Ticket{Holder: "m", Limit: 1, Since: time.Now(), Keep: "forever"}
	if _, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte("z/@m"), Value: []byte(ticket.Encode())}); err != nil {
		t.Fatal(err)
	}
	for prefix, want := range map[string]int{"": 0, "z": 1} {
		r, err := holdfastpb.NewBrowseClient(w.conn).Queues(w.as("root"), &holdfastpb.QueuesRequest{Prefix: []byte(prefix)})
		if err != nil || len(r.Queues) != want || r.Incomplete != (want == 0) {
			t.Errorf("the prefix %q gives %v, %v", prefix, r, err)
		}
	}
}
