package grpcproxy

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/testkit/servertest"
)

// The member refuses a watch just as the only other watch with that token ends. The client gets the refusal, and
// the proxy still stops, which launch checks.
func TestRefusalBesideAnEndingWatch(t *testing.T) {
	c := clientOf(t, launch(t, "--endpoints="+servertest.Start(t).Endpoint()), nil)
	for i := range 500 {
		caller := metadata.AppendToOutgoingContext(requestContext(t), "token", strconv.Itoa(i))
		ctx, cancel := context.WithCancel(caller)
		if r := <-clientv3.NewWatcher(c).Watch(ctx, "a", clientv3.WithCreatedNotify()); !r.Created {
			t.Fatalf("the watch was not created: %v", r.Err())
		}
		time.AfterFunc(time.Duration(i)*time.Microsecond, cancel)
		r := <-clientv3.NewWatcher(c).Watch(caller, "b", clientv3.WithRange("a"))
		if r.Err() == nil || !strings.Contains(r.Err().Error(), "watcher range is empty") {
			t.Fatalf("round %d: the refused watch gets %v", i, r.Err())
		}
	}
}
