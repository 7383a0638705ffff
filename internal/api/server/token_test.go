package server

import (
	"context"
	"crypto/sha256"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/api/access"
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

// A restore sets the auth revision back. A new password still ends a JSON web token from before the restore.
func TestJSONWebTokenFromLaterRevision(t *testing.T) {
	key := func(string) ([]byte, error) { return []byte("secret"), nil }
	tokens, err := access.ParseTokens("jwt,sign-method=HS256,priv-key=secret", time.Minute, key)
	if err != nil {
		t.Fatal(err)
	}
	read := permission(authpb.Permission_READ, "a", "")
	lost, restored := newWorld(t, Options{Tokens: tokens}, read), newWorld(t, Options{Tokens: tokens}, read)
	for _, role := range []string{"x", "y", "z"} {
		_, err = lost.auth.RoleAdd(lost.as("root"), &pb.AuthRoleAddRequest{Name: role})
		lost.allowed("a later change", err)
	}
	lost.login("alice", "alice")
	change := &pb.AuthUserChangePasswordRequest{Name: "alice", Password: "new"}
	_, err = restored.auth.UserChangePassword(restored.as("root"), change)
	restored.allowed("a new password", err)
	_, err = restored.kv.Range(lost.as("alice"), &pb.RangeRequest{Key: []byte("a")})
	restored.denied("the token of the old password", err, "invalid auth token")
}
