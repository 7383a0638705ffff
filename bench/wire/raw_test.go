package wire

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// TestParseWatchAnswer checks that ParseWatchAnswer returns the same as decoding.
func TestParseWatchAnswer(t *testing.T) {
	event := func(value string) *mvccpb.Event {
		return &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: []byte("k"), Value: []byte(value), Lease: 7}, PrevKv: &mvccpb.KeyValue{Value: []byte("before")}}
	}
	header := &pb.ResponseHeader{ClusterId: 1 << 63, Revision: 5}
	for _, r := range []*pb.WatchResponse{
		{Header: header, WatchId: 3, Created: true},
		{Header: header, WatchId: 3, Canceled: true, CompactRevision: 9, CancelReason: "why"},
		{Header: header, WatchId: 3, Events: []*mvccpb.Event{event("one"), event("two")}},
		{},
	} {
		b, err := proto.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		a, err := ParseWatchAnswer(b)
		if err != nil || a.Created != r.Created || a.Canceled != r.Canceled || a.Events != len(r.Events) {
			t.Errorf("%v: %+v, %v", r, a, err)
		}
		if len(r.Events) > 0 && !bytes.Equal(a.Last, r.Events[len(r.Events)-1].Kv.Value) {
			t.Errorf("%v: the last value is %q", r, a.Last)
		}
		for n := 1; n < len(b); n++ {
			_, _ = ParseWatchAnswer(b[:n]) // it must not panic
		}
	}
	if _, err := ParseWatchAnswer([]byte{0xff}); err == nil {
		t.Error("a broken answer was taken")
	}
}
