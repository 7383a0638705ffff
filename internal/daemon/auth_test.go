package daemon_test

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/membertest"
)

// authFixture is a member with the users root and alice. alice has permission for one key, and token
// is hers.
type authFixture struct {
	t      testing.TB
	member *daemon.Member
	conn   *grpc.ClientConn
	token  string
}

// serveUsers starts the member.
func (w *authFixture) serveUsers(c daemon.Config, o daemon.Options) {
	w.t.Helper()
	w.member = start(w.t, c, o)
	conn, err := grpc.NewClient("passthrough:///"+w.member.ClientEndpoints()[0][len("http://"):], grpc.WithTransportCredentials(insecure.NewCredentials()), membertest.DialOption(w.t))
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = conn.Close() })
	w.conn = conn
}

func (w *authFixture) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	w.t.Cleanup(cancel)
	return ctx
}

// makeUsers creates the users and enables authentication.
func (w *authFixture) makeUsers() {
	w.t.Helper()
	ctx, auth := w.context(), pb.NewAuthClient(w.conn)
	must := func(_ any, err error) {
		w.t.Helper()
		if err != nil {
			w.t.Fatal(err)
		}
	}
	must(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "root"}))
	must(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "alice", Password: "alice"}))
	must(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}))
	must(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r",
		Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("key")}}))
	must(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "alice", Role: "r"}))
	must(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	w.login()
}

func (w *authFixture) login() {
	w.t.Helper()
	r, err := pb.NewAuthClient(w.conn).Authenticate(w.context(), &pb.AuthenticateRequest{Name: "alice", Password: "alice"})
	if err != nil {
		w.t.Fatal(err)
	}
	w.token = r.Token
}

// use reads the key with alice's token.
func (w *authFixture) use() error {
	ctx := metadata.AppendToOutgoingContext(w.context(), "token", w.token)
	_, err := pb.NewKVClient(w.conn).Range(ctx, &pb.RangeRequest{Key: []byte("key")})
	return err
}

// TestTokenLivesAfterItsLastUse checks a simple token with a TTL of two seconds. While it is used
// every half second, it must stay valid, also over restarts and power cuts. After three idle
// seconds, it must be invalid.
func TestTokenLivesAfterItsLastUse(t *testing.T) {
	membertest.Virtual(t, testTokenLivesAfterItsLastUse)
}

func testTokenLivesAfterItsLastUse(t *testing.T) {
	const ttl, pause = 2 * time.Second, 500 * time.Millisecond
	fs := vfs.NewCrashableMem()
	c := settings()
	c.AuthTokenTTL, c.BcryptCost = int64(ttl/time.Second), 4
	w := &authFixture{t: t}
	w.serveUsers(c, inMemory(fs))
	w.makeUsers()
	began, restarts := time.Now(), 0
	for i := 1; time.Since(began) < 10*time.Second; i++ {
		time.Sleep(pause)
		if err := w.use(); err != nil {
			t.Fatalf("use %d, %v after the start: %v", i, time.Since(began), err)
		}
		switch i {
		case 6:
			if err := w.member.Close(); err != nil {
				t.Fatal(err)
			}
			w.serveUsers(c, inMemory(fs))
			restarts++
		case 12:
			crashed := fs.CrashClone(vfs.CrashCloneCfg{})
			if err := w.member.Close(); err != nil {
				t.Fatal(err)
			}
			fs = crashed
			w.serveUsers(c, inMemory(fs))
			restarts++
		}
	}
	if restarts != 2 {
		t.Errorf("%d restarts", restarts)
	}
	time.Sleep(3 * time.Second)
	if err := w.use(); status.Convert(err).Message() != "etcdserver: invalid auth token" {
		t.Errorf("after three idle seconds the token answers %v", err)
	}
	w.login()
	if err := w.use(); err != nil {
		t.Error(err)
	}
}

// A restart with a lower TTL ends the idle tokens, keeps those that are in use, and changes no record (auth.A8).
func TestLowerTokenTTL(t *testing.T) { membertest.Virtual(t, testLowerTokenTTL) }

func testLowerTokenTTL(t *testing.T) {
	fs, c := vfs.NewMem(), settings()
	c.AuthTokenTTL, c.BcryptCost = 315_360_000, 4
	w := &authFixture{t: t}
	w.serveUsers(c, inMemory(fs))
	w.makeUsers()
	idle := w.token
	w.login()
	keepUsing := func() {
		for range 8 {
			time.Sleep(20 * time.Second)
			if err := w.use(); err != nil {
				t.Fatalf("with a TTL of %d s, a token that is in use gets: %v", c.AuthTokenTTL, err)
			}
		}
	}
	keepUsing()
	if err := w.member.Close(); err != nil {
		t.Fatal(err)
	}
	c.AuthTokenTTL = 120
	w.serveUsers(c, inMemory(fs))
	keepUsing()
	w.token = idle
	if err := w.use(); status.Convert(err).Message() != "etcdserver: invalid auth token" {
		t.Errorf("the idle token gets: %v", err)
	}
	if n := w.member.Node().Auth().Tokens(); n != 2 {
		t.Errorf("the member has %d records of tokens, want both", n)
	}
}

// A member that is behind accepts a token that another member has just issued. Only Go's client would log in again.
func TestNewTokenAtAnotherMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, "--bcrypt-cost=4")
		leader := c.Leader()
		behind := c.Others(leader)[0]
		w := &authFixture{t: t, conn: c.Client(leader).ActiveConnection()}
		w.makeUsers()
		conn, err := grpc.NewClient("passthrough:///"+behind.ClientAddress, grpc.WithTransportCredentials(insecure.NewCredentials()), membertest.DialOption(t))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		time.Sleep(time.Second) // until it knows the users
		c.Net.Delay(leader.Host, behind.Host, 30*time.Millisecond)
		key := []byte("key")
		for _, call := range []struct {
			method            string
			request, response any
		}{
			{pb.KV_Put_FullMethodName, &pb.PutRequest{Key: key}, &pb.PutResponse{}},
			{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: key}, &pb.RangeResponse{}},
			{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: key, Serializable: true}, &pb.RangeResponse{}},
			{pb.Auth_UserGet_FullMethodName, &pb.AuthUserGetRequest{Name: "alice"}, &pb.AuthUserGetResponse{}},
		} {
			w.login()
			for _, token := range []string{w.token, "wrong"} {
				err := conn.Invoke(metadata.AppendToOutgoingContext(w.context(), "token", token), call.method, call.request, call.response)
				if (err != nil) != (token == "wrong") {
					t.Errorf("%s %v with the token %s: %v", call.method, call.request, token, err)
				}
			}
		}
	})
}

// TestUsersSurvivePowerCut checks that users, roles, permissions and tokens are recovered from the
// log after a power cut.
func TestUsersSurvivePowerCut(t *testing.T) { membertest.Virtual(t, testUsersSurvivePowerCut) }

func testUsersSurvivePowerCut(t *testing.T) {
	fs := vfs.NewCrashableMem()
	c := settings()
	c.BcryptCost = 4
	w := &authFixture{t: t}
	w.serveUsers(c, inMemory(fs))
	w.makeUsers()
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	w.serveUsers(c, inMemory(crashed))
	if err := w.use(); err != nil {
		t.Errorf("the token after a power cut: %v", err)
	}
	w.login()
	ctx := metadata.AppendToOutgoingContext(w.context(), "token", w.token)
	_, err := pb.NewKVClient(w.conn).Range(ctx, &pb.RangeRequest{Key: []byte("other")})
	if status.Convert(err).Message() != "etcdserver: permission denied" {
		t.Errorf("another key: %v", err)
	}
	r, err := pb.NewAuthClient(w.conn).AuthStatus(w.context(), &pb.AuthStatusRequest{})
	if err != nil || !r.Enabled || r.AuthRevision != 7 || r.Header.Revision != 1 {
		t.Errorf("status %v, %v", r, err)
	}
}
