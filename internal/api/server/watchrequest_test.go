package server

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// FuzzReadCreate checks that readCreate decodes a request like the protobuf library.
func FuzzReadCreate(f *testing.F) {
	for _, r := range []*pb.WatchRequest{
		create(&pb.WatchCreateRequest{Key: []byte("a key")}),
		create(&pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("b"), StartRevision: 7, ProgressNotify: true, PrevKv: true, WatchId: -3, Fragment: true}),
		create(&pb.WatchCreateRequest{Key: []byte("a"), Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}}),
		create(&pb.WatchCreateRequest{}),
		{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 4}}},
		{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}},
	} {
		b, err := proto.Marshal(r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(append(b, b...))
		f.Add(append(b, 0x52, 0))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var got pb.WatchCreateRequest
		if !readCreate(b, &got) {
			return
		}
		// The library keeps a field with a wrong wire type as an unknown one, which nothing in the server reads.
		var want pb.WatchRequest
		if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, &want); err != nil {
			t.Fatalf("%x was read, but the library says %v", b, err)
		}
		if !proto.Equal(want.GetCreateRequest(), &got) {
			t.Fatalf("%x was read as %v, not as %v", b, &got, &want)
		}
	})
}

func create(r *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
}

// readCreate decodes the requests that clients send by the thousand. A watcher does not keep a
// request in memory that is much larger than its keys.
func TestReadCreate(t *testing.T) {
	usual, err := proto.Marshal(create(&pb.WatchCreateRequest{Key: bytes.Repeat([]byte("k"), 32), StartRevision: 5, PrevKv: true}))
	if err != nil {
		t.Fatal(err)
	}
	allocations := testing.AllocsPerRun(10, func() {
		var r pb.WatchCreateRequest
		if !readCreate(usual, &r) || len(r.Key) != 32 {
			t.Error("a usual request is left to the library")
		}
	})
	if allocations > 0 {
		t.Errorf("reading a request allocates %v times", allocations)
	}
	// A repeated field, of which the last value counts.
	padded := append(bytes.Repeat([]byte{3 << 3, 1}, 50), 1<<3|2, 1, 'k')
	long := append([]byte{1<<3 | 2, byte(len(padded))}, padded...)
	var r pb.WatchCreateRequest
	if !readCreate(long, &r) || string(r.Key) != "k" {
		t.Fatalf("read as %v", &r)
	}
	if long[len(long)-1] = 'x'; string(r.Key) != "k" {
		t.Error("the key of a watcher holds a request that is a hundred times as large")
	}
}
