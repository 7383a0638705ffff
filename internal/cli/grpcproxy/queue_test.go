package grpcproxy

import (
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A revision above queueBytes reaches a client that reads, and ends the stream of one that does not.
func TestHugeRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fragment := &pb.WatchResponse{Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Value: make([]byte, fragmentBytes)}}}}
		const fragments = 2 * queueBytes / fragmentBytes
		for _, read := range []int{fragments, 1} {
			w := &watchStream{}
			for range fragments {
				w.send(fragment)
			}
			for i := range read {
				if r, err := w.next(); r == nil {
					t.Fatalf("fragment %d: %v", i, err)
				}
			}
			time.Sleep(2 * queueGrace)
			w.send(fragment)
			if _, err := w.next(); (err == nil) != (read == fragments) {
				t.Errorf("after %d of %d fragments were read: %v", read, fragments, err)
			}
		}
	})
}
