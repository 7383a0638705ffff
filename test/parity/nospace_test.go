package parity

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestNoSpace checks both sides at their quota: they must refuse the same large writes, raise the alarm,
// and accept reads and deletions. The number of writes up to the quota depends on the store, so
// each side is filled separately.
func TestNoSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	settings := Settings{QuotaBytes: 16 << 20}
	left, right := startEtcd(t, "etcd", dir, settings), startHoldfast(t, dir, settings)
	for _, s := range []System{left, right} {
		var answer Answer
		for n := 0; answer.Status.Code() == codes.OK && n < 100; n++ {
			answer = Do(s.Conn(), put(fmt.Sprintf("filler%d", n), string(bytes.Repeat([]byte{'x'}, 1<<20))))
		}
		if answer.Status.Code() == codes.OK {
			t.Fatalf("%s took 100 MiB into a quota of 16 MiB", s.Name())
		}
	}
	large := strings.Repeat("x", 2000)
	run := &Run{Left: left, Right: right, Services: []Service{{Name: "quota", Corners: []Corner{{"no space", steps(
		revoke(1), keepAlive(1), timeToLive(1, true),
		put("a", large), put("", "the quota is looked at first"),
		then(putOp("a", large)), then(rangeOp("a", "")), then(deleteOp("a", "")), then(),
		Operation{Method: alarmMethod, Request: &pb.AlarmRequest{}},
		Operation{Method: alarmMethod, Request: &pb.AlarmRequest{Alarm: pb.AlarmType_NOSPACE}},
		Operation{Method: alarmMethod, Request: &pb.AlarmRequest{Alarm: pb.AlarmType_CORRUPT}},
		query(&pb.RangeRequest{Key: []byte("absent")}),
		query(&pb.RangeRequest{Key: []byte("filler0"), CountOnly: true}),
	)}}}}, MaxFailures: 20}
	if err := run.Do(); err != nil {
		t.Fatal(err)
	}
	for _, f := range run.Failures {
		// The revisions depend on the number of writes.
		if !onlyRevisions(f) {
			t.Error(f)
		}
	}
	refused := noSpace.outcome()
	// Small writes differ on purpose, as docs/compat.md says. They come last, because the states differ afterwards.
	for _, o := range []Operation{grant(1, longTTLSeconds), put("a", "small"), then(putOp("a", "1"))} {
		etcd, ours := Do(left.Conn(), o), Do(right.Conn(), o)
		if etcd.Outcome() != refused || ours.Status.Err() != nil {
			t.Errorf("%v: etcd answers %v, and Holdfast %v", o.Request, etcd.Status, ours.Status)
		}
	}
	if n := run.Outcomes["KV.Put"][refused]; n[0] == 0 || n[1] == 0 {
		t.Errorf("%q was not seen on both sides: %v", refused, n)
	}
	t.Logf("\n%s", run.Outcomes.Table("etcd", "holdfast"))
}

// onlyRevisions reports whether the only differences are revisions, or the failure concerns the
// state that is read afterwards.
func onlyRevisions(f Failure) bool {
	if proto.Equal(f.Operation.Request, readAll().Request) {
		return true
	}
	for _, r := range f.Reasons {
		path, _, _ := strings.Cut(r, ": ")
		if !strings.HasSuffix(path, "revision") {
			return false
		}
	}
	return true
}
