package server

import (
	"context"
	"crypto/sha256"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/state/command"
)

// behindNode has not applied a login of root with the token "late" before a ReadIndex.
type behindNode struct{ *appliedNode }

func (n behindNode) ReadIndex(ctx context.Context) error {
	grant := command.TokenGrant{User: "root", Token: sha256.Sum256([]byte("late")), TTL: uint64(time.Hour)}
	_, err := n.Propose(ctx, command.Command{Kind: command.KindAuthenticate, User: "root",
		AuthRevision: n.Auth().Snapshot().Revision(), Payload: command.AppendTokenGrant(nil, &grant)})
	return err
}

// A member that is behind accepts a watch with a token that another member has just issued.
func TestWatchWithNewToken(t *testing.T) {
	w := newWorld(t, Options{})
	_, address := serve(t, behindNode{w.node}, Options{})
	for _, token := range []string{"late", "wrong"} {
		w.of["root"] = token
		stream, err := pb.NewWatchClient(dial(t, address)).Watch(w.as("root"))
		if err != nil {
			t.Fatal(err)
		}
		// Recv says why a request could not be sent.
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}})
		if a, err := stream.Recv(); err != nil || a.Canceled != (token == "wrong") {
			t.Errorf("with the token %q: %v, %v", token, a, err)
		}
	}
}

// The same holds for the streams of "undelete", "history", "backup" and "audit".
func TestStreamWithNewToken(t *testing.T) {
	w := newWorld(t, Options{})
	_, address := serve(t, behindNode{w.node}, Options{})
	for _, token := range []string{"late", "wrong"} {
		w.of["root"] = token
		stream, err := pb.NewKVClient(dial(t, address)).RangeStream(w.as("root"), &pb.RangeRequest{Key: []byte("a"), Serializable: true})
		if err == nil {
			_, err = stream.Recv()
		}
		if (err != nil) != (token == "wrong") {
			t.Errorf("with the token %q: %v", token, err)
		}
	}
}
