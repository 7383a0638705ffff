package apisim

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// resumeWatches follows the groups with short watches at random members. Each resumes after the header of the last
// response, as APISIX does. At the end it must have seen the creation of every group up to that header (watch.W8).
func (c *client) resumeWatches() {
	var header int64
	events := map[int64]int{} // by revision
	for ; c.active(); time.Sleep(c.between(0, 4000)) {
		_ = c.try(2*time.Second, func(ctx context.Context, conn *grpc.ClientConn) error {
			stream, err := pb.NewWatchClient(conn).Watch(ctx)
			if err != nil {
				return err
			}
			create := &pb.WatchCreateRequest{Key: groupsStart, RangeEnd: groupsEnd, StartRevision: header + 1}
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
			for left := 2 + c.IntN(3); left > 0 && err == nil; left-- {
				var r *pb.WatchResponse
				if r, err = stream.Recv(); len(r.GetEvents()) == 0 {
					continue
				}
				for _, e := range r.Events {
					at := e.Kv.ModRevision
					c.check("watch", at > header, "an event of %d came after a header of %d", at, header)
					events[at]++
				}
				header = r.Header.Revision
			}
			return err
		})
	}
	for _, value := range c.groups.Range {
		if g := value.(group); g.created != 0 && g.created <= header {
			got := events[g.created]
			c.check("watch", got == g.size, "watches up to the header %d had %d events of %+v", header, got, g)
		}
	}
}
