package server

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/watch"
	"holdfast/internal/testkit/memnet"
)

func createRequest(key, end string) *pb.WatchRequest {
	create := &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end), PrevKv: true}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

// watchAs returns a user's stream with one watcher. It stays open until the test ends.
func (w *world) watchAs(name string, conn grpc.ClientConnInterface, key, end string) pb.Watch_WatchClient {
	w.t.Helper()
	stream, err := pb.NewWatchClient(conn).Watch(context.WithoutCancel(w.as(name)))
	if err == nil {
		err = stream.Send(createRequest(key, end))
	}
	var created *pb.WatchResponse
	if err == nil {
		created, err = stream.Recv()
	}
	if err != nil || created.Canceled {
		w.t.Fatalf("the watch of %s begins with %v, %v", name, created, err)
	}
	return stream
}

// nextKeys returns the keys of the next response.
func nextKeys(stream pb.Watch_WatchClient) (keys []string, err error) {
	r, err := stream.Recv()
	for _, e := range r.GetEvents() {
		keys = append(keys, string(e.Kv.Key))
	}
	return keys, err
}

// A watch gets exactly the revisions before the first one with a key that its user may not read at that time, and then
// ends with Unavailable. Random grants, revocations and expired tokens in between do not end it.
func TestWatchEndsBeforeForbiddenEvent(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			memnet.Virtual(t, func(t *testing.T) { watchUnderChanges(t, seed) })
		})
	}
}

func watchUnderChanges(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	letters := []string{"a", "b", "c", "d"}
	rights := map[string]*authpb.Permission{}
	readable := map[string]bool{}
	w := newWorld(t, Options{})
	toggle := func(letter string) {
		var err error
		if p := rights[letter]; readable[letter] {
			revoke := &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: p.Key, RangeEnd: p.RangeEnd}
			_, err = w.auth.RoleRevokePermission(w.as("root"), revoke)
		} else {
			_, err = w.auth.RoleGrantPermission(w.as("root"), &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: p})
		}
		w.allowed("a change of permissions", err)
		readable[letter] = !readable[letter]
	}
	for _, letter := range letters {
		rights[letter] = permission(authpb.Permission_READ, letter, string(letter[0]+1))
		toggle(letter)
	}
	conn := []grpc.ClientConnInterface{w.conn, w.server.Local()}[seed%2]
	stream := w.watchAs("alice", conn, "a", "d") // the keys from d on are not watched
	for {
		letter := letters[random.IntN(len(letters))]
		switch choice := random.IntN(8); {
		case choice == 0:
			w.expireTokens()
		case choice == 1 || choice < 4 && !readable[letter]:
			toggle(letter)
			time.Sleep(time.Duration(random.IntN(2)) * time.Second) // with and without the periodic check
		default:
			keys := []string{letters[random.IntN(3)] + "1", letter + "2"}
			w.put(keys...)
			keys = slices.DeleteFunc(keys, func(key string) bool { return key >= "d" })
			got, err := nextKeys(stream)
			if slices.ContainsFunc(keys, func(key string) bool { return !readable[key[:1]] }) {
				if !errors.Is(err, errWatchAccess) {
					t.Errorf("with the rights %v the watch gets %q, %v", readable, got, err)
				}
				return
			}
			if err != nil || !slices.Equal(got, keys) {
				t.Fatalf("with the rights %v the watch gets %q, %v, want %q", readable, got, err, keys)
			}
		}
	}
}

// A watch from before authentication was enabled stays while it is quiet, and ends before its first event. That is
// audited as a denial.
func TestWatchEndsAfterEnabling(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		audit := new(notices)
		w := newWorld(t, Options{Audit: audit}, permission(authpb.Permission_READ, "a", "b"))
		disable := func() {
			_, err := w.auth.AuthDisable(w.as("root"), &pb.AuthDisableRequest{})
			w.allowed("disable", err)
		}
		enable := func() {
			_, err := w.auth.AuthEnable(w.as(""), &pb.AuthEnableRequest{})
			w.allowed("enable", err)
			w.login("root", "root")
			time.Sleep(time.Second)
		}
		user := w.watchAs("alice", w.conn, "a", "")
		disable()
		nobody, oldToken := w.watchAs("", w.conn, "a", ""), w.watchAs("alice", w.conn, "a", "")
		enable()
		disable()
		w.put("a")
		for i, stream := range []pb.Watch_WatchClient{user, nobody, oldToken} {
			if keys, err := nextKeys(stream); len(keys) != 1 {
				t.Errorf("quiet watch %d was disturbed: %v", i, err)
			}
		}
		enable()
		w.put("a")
		if keys, err := nextKeys(user); len(keys) != 1 {
			t.Errorf("the watch of a user ends with %v", err)
		}
		for i, stream := range []pb.Watch_WatchClient{nobody, oldToken} {
			if keys, err := nextKeys(stream); !errors.Is(err, errWatchAccess) {
				t.Errorf("watch %d without a user gets %q, %v", i, keys, err)
			}
		}
		if synctest.Wait(); !slices.Equal(audit.methods, []string{"Watch", "Watch"}) {
			t.Errorf("the audit has %v", audit.methods)
		}
	})
}

// A user who was just deleted, or has a new password, gets no event before the periodic check either.
func TestWatchGetsNothingAfterTheLoss(t *testing.T) {
	for name, lose := range losses {
		memnet.Virtual(t, func(t *testing.T) {
			w := newWorld(t, Options{}, permission(authpb.Permission_READ, "a", "b"))
			stream := w.watchAs("alice", w.conn, "a", "")
			w.allowed(name, lose(w, "r"))
			w.put("a")
			if keys, err := nextKeys(stream); !errors.Is(err, errWatchAccess) {
				t.Errorf("%s: the watch gets %q, %v", name, keys, err)
			}
		})
	}
}

// The keys of a revision that is read from the store while it is sent are checked too.
func TestHugeRevisionAfterRevocation(t *testing.T) {
	for _, last := range []string{"a3", "b3"} {
		w := newWorld(t, Options{}, permission(authpb.Permission_READ, "a", "b"),
			permission(authpb.Permission_READ, "b", "c"))
		var txn pb.TxnRequest
		for _, key := range []string{"a1", "a2", last} {
			txn.Success = append(txn.Success, putOf(&pb.PutRequest{Key: []byte(key), Value: make([]byte, 200_000)}))
		}
		written, err := w.kv.Txn(w.as("root"), &txn)
		w.allowed("write", err)

		// This hub finds the revision in the store only, and serves it once the permission is revoked.
		late := newFakeNode(t)
		late.machine = w.node.machine
		late.hub = watch.New(late.machine.KV(), watch.Options{ChunkBytes: 100_000, HistoryBytes: 100_000})
		_, address := serve(t, late, Options{})
		stream, request := openWatch(t, w.as("alice"), dial(t, address)), createRequest("a", "c")
		request.GetCreateRequest().StartRevision = written.GetHeader().GetRevision()
		w.allowed("request", stream.Send(request))
		_, err = stream.Recv()
		w.allowed("creation", err)
		revoke := &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("b"), RangeEnd: []byte("c")}
		_, err = w.auth.RoleRevokePermission(w.as("root"), revoke)
		w.allowed("revoke", err)
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = late.hub.Run(t.Context()) })

		keys, err := nextKeys(stream)
		resumes := status.Code(err) == codes.Unavailable || status.Code(err) == codes.Internal // amid a message
		if last == "a3" && len(keys) != 3 || last == "b3" && !resumes {
			t.Errorf("with the last key %s the watch gets %q, %v", last, keys, err)
		}
	}
}
