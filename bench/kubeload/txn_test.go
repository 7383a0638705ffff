package kubeload

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/bench/kubeobject"
)

// TestObjectWrite checks that AppendTo encodes the same transaction as ObjectTxn.
func TestObjectWrite(t *testing.T) {
	for k := range kubeobject.Kinds {
		for _, w := range []ObjectWrite{
			{Step: Create, Kind: k, object: 7, now: time.Second},
			{Step: Create, Kind: k, object: 7, lease: 1 << 60, now: time.Second},
			{Step: Update, Kind: k, object: 1 << 20, Revision: 1 << 40, now: time.Hour, read: true},
			{Step: Remove, Kind: k, object: 0, Revision: 2, read: true},
		} {
			want := ObjectTxn(w.Kind.Key(w.object), w.Revision, w.Kind.Value(nil, w.object, w.now), w.Step)
			if put := want.Success[0].GetRequestPut(); put != nil {
				put.Lease = w.lease
			}
			var got pb.TxnRequest
			if err := proto.Unmarshal(w.AppendTo(nil), &got); err != nil || !proto.Equal(&got, want) {
				t.Errorf("%+v is encoded as another transaction: %v", w, err)
			}
		}
	}
}

// TestParseWriteAnswer checks the revisions in parsed answers.
func TestParseWriteAnswer(t *testing.T) {
	found := func(kvs ...*mvccpb.KeyValue) []*pb.ResponseOp {
		return []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{Kvs: kvs}}}}
	}
	for name, c := range map[string]struct {
		answer *pb.TxnResponse
		want   writeAnswer
	}{
		"written":  {&pb.TxnResponse{Header: &pb.ResponseHeader{Revision: 9}, Succeeded: true}, writeAnswer{true, 9, 9}},
		"conflict": {&pb.TxnResponse{Header: &pb.ResponseHeader{Revision: 9}, Responses: found(&mvccpb.KeyValue{ModRevision: 4})}, writeAnswer{false, 4, 9}},
		"gone":     {&pb.TxnResponse{Header: &pb.ResponseHeader{Revision: 9}, Responses: found()}, writeAnswer{false, 0, 9}},
	} {
		b, err := proto.Marshal(c.answer)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := parseWriteAnswer(b); err != nil || got != c.want {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if _, err := parseWriteAnswer([]byte{0xff}); err == nil {
		t.Error("a broken answer was taken")
	}
}
