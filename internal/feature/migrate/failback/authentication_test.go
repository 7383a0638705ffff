package failback

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/testkit/servertest"
)

// TestAuthentication: a cluster with authentication fails back to an etcd without. The password that closes the etcd meanwhile is
// not one that everybody knows. An etcd 3.4 keeps it if the command does not know that of the cluster.
func TestAuthentication(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("a long test")
	}
	s, e := servertest.Start(t), servertest.StartEtcd(t, "--bcrypt-cost=4")
	for _, args := range []string{"user add root:secret", "auth enable"} {
		if r := servertest.Run(t, "", append(strings.Fields(args), "--endpoints="+s.Endpoint())...); r.Code != 0 {
			t.Fatalf("%s: %+v", args, r)
		}
	}
	o := options(t, s, e)
	o.Cluster = clientAs(t, s.Endpoint(), root, "secret")
	run := func(user, password, want string) {
		t.Helper()
		o.User, o.Password = user, password
		if _, err := Run(servertest.Within(t), o); err == nil && want != "" || err != nil && (want == "" || !strings.Contains(err.Error(), want)) {
			t.Fatalf("as %q it ends with %v, want %q", user, err, want)
		}
	}
	anonymous := servertest.Client(t, e.Endpoint())
	run("", "", "--to-user=root:PASSWORD")
	run("ann", "hers", "cannot lock other clients out")
	if _, err := anonymous.Get(servertest.Within(t), "a"); err != nil {
		t.Fatalf("after the refusals the etcd is closed: %v", err)
	}
	run(root, "meanwhile", "")
	if _, err := clientAs(t, e.Endpoint(), root, "meanwhile").Put(servertest.Within(t), "a", ""); err != nil {
		t.Errorf("root writes at the etcd: %v", err)
	}
	if _, err := anonymous.Get(servertest.Within(t), "a"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("without a user the etcd says %v", err)
	}
}

// TestCommandGivesUp: the command ends with the cause if the etcd refuses it, and advises no flag that it has got.
func TestCommandGivesUp(t *testing.T) {
	t.Parallel()
	s, e := servertest.Start(t), servertest.StartEtcd(t, "--bcrypt-cost=4")
	for _, args := range []string{"user add root:secret", "user grant-role root root", "auth enable"} {
		if r := servertest.Run(t, "", append(strings.Fields(args), "--endpoints="+e.Endpoint())...); r.Code != 0 {
			t.Fatalf("%s: %+v", args, r)
		}
	}
	for args, want := range map[string]string{
		"--to=" + e.Endpoint():                           "give the password, with --to-user=root",
		"--to=" + e.Endpoint() + " --to-user=root:wrong": "must be the one that root has at the etcd",
	} {
		r := servertest.Run(t, "", append([]string{"follow", "return", "--endpoints=" + s.Endpoint(), "--command-timeout=50s"}, strings.Fields(args)...)...)
		if r.Code != 1 || !strings.Contains(r.Stderr, want) || strings.Contains(args, "--to-user") && strings.Contains(r.Stderr, "with --to-user") {
			t.Errorf("%s: %+v, want %q", args, r, want)
		}
	}
}
