package e2e

import (
	"context"
	"crypto/tls"
	"os/exec"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/servertest"
)

// TestWatchOfCertificateEnds: the watch of a user with a certificate survives a new password, which the user has not
// shown, and ends with the user's deletion.
func TestWatchOfCertificateEnds(t *testing.T) {
	t.Parallel()
	w, must := newTLSFixture(t), succeeds(t)
	c := w.settings("https")
	c.ClientCertAuth, c.TrustedCAFile = true, w.caFile
	at := start(t, c, daemon.Options{}).ClientEndpoints()[0]
	certified := func(name string) *tls.Config { return w.ca.Client(w.ca.Issue(servertest.Leaf{Name: name})) }
	watch := func(name string) pb.Watch_WatchClient {
		secure := grpc.WithTransportCredentials(credentials.NewTLS(certified(name)))
		conn, err := grpc.NewClient(strings.TrimPrefix(at, "https://"), secure)
		must(nil, err)
		t.Cleanup(func() { _ = conn.Close() })
		stream, _, err := watchKey(within(t), conn, nil, "mine")
		must(nil, err)
		return stream
	}
	ann, stranger := watch("ann"), watch("stranger")
	root := withUsers(t, at, func(c *clientv3.Config) { c.TLS = certified("root") })
	must(ann.Recv()) // withUsers has written the key
	must(stranger.Recv())

	must(root.UserChangePassword(within(t), "ann", "new"))
	put(t, root, "mine")
	if r, err := ann.Recv(); len(r.GetEvents()) != 1 {
		t.Errorf("the watch of a user gets %v, %v", r, err)
	}
	if r, err := stranger.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the watch of a certificate without a user gets %v, %v", r, err)
	}
	must(root.UserDelete(within(t), "ann"))
	if r, err := ann.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the watch of a deleted user gets %v, %v", r, err)
	}
}

// TestCandidateLosesPermissionIntegration: the key of a candidate who loses its permission is deleted, also at the
// source of a migration. So it cannot win the election.
func TestCandidateLosesPermissionIntegration(t *testing.T) {
	t.Parallel()
	e, must := sourceWithUsers(t, true), succeeds(t)
	member := followers(t, e, 1, followAsRoot(t)...)[0]
	root, ann := connectAs(t, e.Endpoint(), "root", "pw"), connectAs(t, member.Endpoint(), "ann", "pw")
	put(t, root, "ann/leader")
	lease, ended := grant(t, ann, 0, 1000), make(chan error, 1)
	go func() {
		_, err := invoke(within(t), ann.ActiveConnection(), campaignMethod, 1, "ann", 2, int64(lease), 3, "value")
		ended <- err
	}()
	keysOf(t, root, "ann/", 2)
	must(root.UserRevokeRole(within(t), "ann", "ann"))
	if err := <-ended; status.Code(err) != codes.PermissionDenied {
		t.Errorf("the campaign ends with %v", err)
	}
	keysOf(t, root, "ann/", 1)
	keysOf(t, connectAs(t, member.Endpoint(), "root", "pw"), "ann/leader", 1)
}

// TestOtherClientsIntegration runs scripts with Debian's python3-etcd3, etcd3gw and Patroni. One checks that they
// notice when a watch ends with its user's access, and the other that they read JSON messages of all sizes.
func TestOtherClientsIntegration(t *testing.T) {
	t.Parallel()
	const python = "/usr/bin/python3"
	if exec.Command(python, "-c", "import etcd3, etcd3gw, patroni").Run() != nil {
		t.Skip("it needs other clients: apt install python3-etcd3 python3-etcd3gw python3-etcd patroni")
	}
	for _, script := range []string{"testdata/access.py", "testdata/sizes.py"} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			s := servertest.Start(t, "--bcrypt-cost=4")
			ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
			defer cancel()
			words, err := exec.CommandContext(ctx, python, script, s.Endpoint()).CombinedOutput()
			if err != nil || !strings.HasSuffix(string(words), "all is well\n") {
				t.Errorf("%v\n%s", err, words)
			}
		})
	}
}
