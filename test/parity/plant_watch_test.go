package parity

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestPlantedWatchIsCaughtIntegration alters, drops or repeats responses of Watch on one side. The run must
// fail each time. The responses are answers to create, cancel and progress requests, the end of a
// watch with a compacted revision, and events, live and from the history.
func TestPlantedWatchIsCaughtIntegration(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	plant := &planter{}
	left := startEtcd(t, "left", dir, DefaultSettings)
	right, err := StartEtcd("right", dir+"/right", DefaultSettings, grpc.WithStreamInterceptor(plant.stream))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { right.Close() })
	run := func(timeout time.Duration) *Run {
		t.Helper()
		r := &Run{Left: left, Right: right, WatchTimeout: timeout, Services: []Service{{Corners: []Corner{{"planted", []func(*State) Operation{
			send(put("p/1", "1")), send(put("p/2", "2")), send(watchOn(1, ranged("p", "q"))), send(then(putOp("p/1", "3"), deleteOp("p/2", ""))),
			onRevision(1, 0, ranged("p", "q")), send(progressOn(1)), send(cancelOn(1, 0)),
			func(s *State) Operation { return compact(s.Revision) }, send(watchOn(1, &pb.WatchCreateRequest{Key: []byte("p"), StartRevision: 1})), send(put("p/1", "4")),
		}}}}}}
		if err := r.Do(); err != nil {
			t.Fatal(err)
		}
		return r
	}
	if r := run(0); len(r.Failures) > 0 {
		t.Fatalf("it differs without a plant: %v", r.Failures)
	}
	kinds := map[string]func(*pb.WatchResponse) bool{
		"created":   func(r *pb.WatchResponse) bool { return r.Created && !r.Canceled },
		"cancelled": func(r *pb.WatchResponse) bool { return r.Canceled && !r.Created && r.CompactRevision == 0 },
		"compacted": func(r *pb.WatchResponse) bool { return r.CompactRevision > 0 },
		"progress":  isProgress,
		"live":      func(r *pb.WatchResponse) bool { return len(r.Events) == 2 && r.WatchId == 0 },
		"past":      func(r *pb.WatchResponse) bool { return len(r.Events) > 0 && r.WatchId == 1 },
	}
	planted := 0
	for kind, is := range kinds {
		var sample *pb.WatchResponse
		plant.arm(watchMethod, func(reply proto.Message) error {
			if r := reply.(*pb.WatchResponse); sample == nil && is(r) {
				sample = proto.Clone(r).(*pb.WatchResponse)
			}
			return nil
		})
		run(0)
		if sample == nil {
			t.Fatalf("no response of the kind %q came", kind)
		}
		alter := func(what string, alter func(*pb.WatchResponse) error) {
			done := false
			plant.arm(watchMethod, func(reply proto.Message) error {
				// Progress may be requested several times, and only the last answer is compared.
				if r := reply.(*pb.WatchResponse); (!done || kind == "progress") && is(r) {
					done = true
					return alter(r)
				}
				return nil
			})
			r := run(150 * time.Millisecond) // many plants are caught because a response does not come
			plant.disarm()
			planted++
			if len(r.Failures) == 0 {
				t.Errorf("%s: %s was planted and not caught", kind, what)
			}
		}
		seen := map[string]bool{}
		for n, m := range mutations(sample) {
			// Except for live events, the revision in the header depends on the time of the read.
			if m.Ignored || seen[m.Kind+m.Path] || (kind == "past" && m.Path == ".header.revision") {
				continue
			}
			// One event is enough.
			if strings.Contains(m.Path, "events[1]") {
				continue
			}
			seen[m.Kind+m.Path] = true
			alter(m.Kind+" of "+m.Path, func(r *pb.WatchResponse) error { mutate(r, n); return nil })
		}
		alter("loss", func(*pb.WatchResponse) error { return errLost })
		if kind != "progress" { // only the last answer is compared, so another one may be no difference
			alter("repetition", func(*pb.WatchResponse) error { return errTwice })
		}
	}
	t.Logf("%d differences planted", planted)
}
