package parity

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/testkit/launch"
)

// TestImportKilled checks that an import of a killed etcd has the same data as that etcd after a
// restart: all acknowledged writes, and none that it has refused. The test copies the directory of
// a running etcd, which has the same content as after a kill.
func TestImportKilled(t *testing.T) {
	t.Parallel()
	binary, err := launch.Binary()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(nil, err)
	e, err := StartEtcd("etcd", filepath.Join(t.TempDir(), "etcd"), DefaultSettings)
	must(nil, err)
	defer e.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	kv, users := pb.NewKVClient(e.Conn()), pb.NewAuthClient(e.Conn())
	must(kv.Put(ctx, &pb.PutRequest{Key: []byte("secret"), Value: []byte("original")}))
	must(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "r"}))
	must(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "bob", Password: "b"}))
	must(users.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	as := func(name, password string) context.Context {
		r, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: password})
		must(nil, err)
		return metadata.AppendToOutgoingContext(ctx, "token", r.Token)
	}
	root, bob := as("root", "r"), as("bob", "b")
	must(pb.NewMaintenanceClient(e.Conn()).Defragment(root, &pb.DefragmentRequest{})) // it writes the whole backend to the disk
	backend := filepath.Join("member", "snap", "db")
	old, err := os.ReadFile(filepath.Join(e.dir, backend))
	must(nil, err)
	if _, err := kv.Put(bob, &pb.PutRequest{Key: []byte("secret"), Value: []byte("stolen")}); err == nil {
		t.Fatal("bob may write")
	}
	if _, err := users.UserGrantRole(bob, &pb.AuthUserGrantRoleRequest{User: "bob", Role: "root"}); err == nil {
		t.Fatal("bob may make himself root")
	}
	must(kv.Put(root, &pb.PutRequest{Key: []byte("last"), Value: []byte("acknowledged")}))
	left := filepath.Join(t.TempDir(), "left")
	must(nil, os.CopyFS(left, os.DirFS(e.dir)))
	must(nil, os.WriteFile(filepath.Join(left, backend), old, 0o600))

	peer, err := launch.FreeAddress()
	must(nil, err)
	data := filepath.Join(t.TempDir(), "imported")
	t.Log(importInto(t, binary, left, data, peer))
	h := startImported(t, binary, data, peer)
	kv, users = pb.NewKVClient(h.Conn()), pb.NewAuthClient(h.Conn())
	root = as("root", "r")
	for key, want := range map[string]string{"secret": "original", "last": "acknowledged"} {
		r, err := kv.Range(root, &pb.RangeRequest{Key: []byte(key)})
		must(nil, err)
		if len(r.Kvs) != 1 || string(r.Kvs[0].Value) != want {
			t.Errorf("%s is %v, want %q", key, r.Kvs, want)
		}
	}
	if r, err := users.UserGet(root, &pb.AuthUserGetRequest{Name: "bob"}); err != nil || len(r.Roles) != 0 {
		t.Errorf("bob has the roles %v, %v", r.GetRoles(), err)
	}
}
