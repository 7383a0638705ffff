package e2e

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// live opens the console's page of the changes below mine/, and returns a function that reads its
// next message. That is empty when the page is closed.
func (v *consoleClient) live() (next func() string) {
	v.t.Helper()
	conn, _, err := websocket.Dial(within(v.t), v.at+"/console/changes?prefix=bWluZS8&after=0", &websocket.DialOptions{HTTPClient: v.http})
	if err != nil {
		v.t.Fatal(err)
	}
	v.t.Cleanup(func() { _ = conn.CloseNow() })
	return func() string {
		ctx := within(v.t)
		_, text, _ := conn.Read(ctx)
		if ctx.Err() != nil {
			v.t.Fatal("the page gets nothing, and stays open")
		}
		return string(text)
	}
}

// TestConsoleLiveEnds: a page with live changes ends with its session and with its user's rights. It
// says why, and shows nothing that was written afterwards.
func TestConsoleLiveEnds(t *testing.T) {
	t.Parallel()
	at := membertest.StartOnDisk(t, settings()).ClientEndpoints()[0]
	root := withUsers(t, at)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(root.RoleGrantPermission(within(t), "reader", "mine/", "mine0", clientv3.PermissionType(clientv3.PermRead)))
	for _, x := range []struct {
		name, words string
		lose        func(v *consoleClient)
	}{
		{"sign-out", "Sign in", func(v *consoleClient) { v.wants(200, "", "DELETE", "/console/session", "{}") }},
		{"role", "may not read", func(*consoleClient) { must(root.UserRevokeRole(within(t), "ann", "reader")) }},
		{"password", "Sign in", func(*consoleClient) { must(root.UserChangePassword(within(t), "ann", "ann's")) }},
		{"user", "Sign in", func(*consoleClient) { must(root.UserDelete(within(t), "ann")) }},
	} {
		must(root.UserGrantRole(within(t), "ann", "reader"))
		v := visit(t, at, nil)
		v.wants(200, "ann", "POST", "/console/session", `{"user":"ann","password":"ann's"}`)
		next := v.live()
		if text := next(); text == "" || strings.Contains(text, "error") {
			t.Fatalf("%s: the page begins with %q", x.name, text)
		}
		x.lose(v)
		pages := []func() string{next}
		if x.name == "role" {
			pages = append(pages, v.live()) // it would join the feed of the first
		}
		must(root.Put(within(t), "mine/new", "secret"))
		for i, next := range pages {
			if text := next(); !strings.Contains(text, x.words) || strings.Contains(text, "events") {
				t.Fatalf("%s: page %d gets %q", x.name, i, text)
			}
			if text := next(); text != "" {
				t.Errorf("%s: page %d goes on with %q", x.name, i, text)
			}
		}
	}
}

// TestRevocationClosesConnections: a changed revocation list ends the open connections of its
// certificates, whatever their protocol, and no others.
func TestRevocationClosesConnections(t *testing.T) {
	t.Parallel()
	w := newTLSFixture(t)
	good, bad := w.ca.Issue(servertest.Leaf{Name: "good"}), w.ca.Issue(servertest.Leaf{Name: "bad"})
	c := w.settings("https")
	c.ClientCertAuth, c.TrustedCAFile = true, w.caFile
	c.ClientCRLFile = servertest.WriteFile(t, w.dir, "crl", w.ca.Revoke())
	at := start(t, c, daemon.Options{}).ClientEndpoints()[0]
	address := strings.TrimPrefix(at, "https://")
	watch := func(pair servertest.Pair) (pb.KVClient, pb.Watch_WatchClient) {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(w.ca.Client(pair))))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		stream, _, err := watchKey(within(t), conn, nil, "k")
		if err != nil {
			t.Fatal(err)
		}
		return pb.NewKVClient(conn), stream
	}
	goodKV, goodWatch := watch(good)
	badKV, badWatch := watch(bad)
	socket, _, err := websocket.Dial(within(t), at+"/v3/watch", &websocket.DialOptions{HTTPClient: &http.Client{Transport: &http.Transport{TLSClientConfig: w.ca.Client(bad)}}})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.CloseNow()
	idle, err := tls.Dial("tcp", address, w.ca.Client(bad))
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()
	if _, err := io.WriteString(idle, "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
		t.Fatal(err)
	}

	servertest.WriteFile(t, w.dir, "crl", w.ca.Revoke(bad))
	if _, err := badWatch.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("the watch of the revoked certificate: %v", err)
	}
	put := &pb.PutRequest{Key: []byte("k")}
	if _, err := badKV.Put(within(t), put); status.Code(err) != codes.Unavailable {
		t.Errorf("its put: %v", err)
	}
	ctx := within(t)
	if _, _, err := socket.Read(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("its WebSocket: %v", err)
	}
	_ = idle.SetDeadline(time.Now().Add(waitTimeout))
	if _, err := io.ReadAll(idle); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("its HTTP connection stays open")
	}
	if _, err := goodKV.Put(within(t), put); err != nil {
		t.Fatal(err)
	}
	if r, err := goodWatch.Recv(); err != nil || len(r.Events) != 1 {
		t.Errorf("the watch of another certificate: %v, %v", r, err)
	}
}
