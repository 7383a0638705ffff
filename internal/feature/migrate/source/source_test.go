package source

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/credentials"

	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// connect connects to one server, as a source.
func connect(t *testing.T, endpoint string) *Remote {
	t.Helper()
	u, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Options{Endpoints: []url.URL{*u}, FS: vfs.Default})
	if err != nil {
		t.Fatal(err)
	}
	r, err := s.Connect(servertest.Within(t), false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

// TestRevisions: what a watch returns, applied one revision after another, gives the keys of the source with their revisions and
// versions, over a kill of the source, and whatever the messages were like (W1).
func TestRevisions(t *testing.T) {
	e := servertest.StartEtcd(t)
	c := servertest.Client(t, e.Endpoint())
	seed := seed.Of(t)
	var writers sync.WaitGroup
	writeSome := func(n int) {
		for w := range uint64(3) {
			writers.Go(func() {
				r := rand.New(rand.NewPCG(seed, w+uint64(n)))
				for range n {
					if err := servertest.Mix(t.Context(), c, r); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
	writeSome(250)
	r := connect(t, e.Endpoint())
	keys := map[string]*mvccpb.KeyValue{}
	next := ident.Revision(2)
	read := func(until ident.Revision) {
		t.Helper()
		w, err := r.Watch(t.Context(), next)
		if err != nil {
			t.Fatal(err)
		}
		for next <= until {
			revisions, err := w.Next()
			if err != nil {
				t.Fatal(err)
			}
			for _, rev := range revisions {
				if rev.Number != next {
					t.Fatalf("revision %d came where %d was due", rev.Number, next)
				}
				next++
				for _, ev := range rev.Events {
					old := keys[string(ev.Kv.Key)]
					switch {
					case ev.Type == mvccpb.Event_DELETE && old == nil:
						t.Fatalf("revision %d deletes %q, which is not there", rev.Number, ev.Kv.Key)
					case ev.Type == mvccpb.Event_DELETE:
						delete(keys, string(ev.Kv.Key))
					case ev.Kv.Version != old.GetVersion()+1:
						t.Fatalf("revision %d puts version %d of %q behind %v", rev.Number, ev.Kv.Version, ev.Kv.Key, old)
					default:
						keys[string(ev.Kv.Key)] = ev.Kv
					}
				}
			}
		}
	}
	read(200)
	writers.Wait()
	e.Restart()
	r = connect(t, e.Endpoint())
	writeSome(50)
	writers.Wait()
	latest, err := r.Revision(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	read(latest)
	all, err := c.Get(t.Context(), "", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	if len(all.Kvs) != len(keys) || int64(latest) != all.Header.Revision {
		t.Fatalf("%d keys at revision %d, and the source has %d at %d", len(keys), latest, len(all.Kvs), all.Header.Revision)
	}
	for _, kv := range all.Kvs {
		if got := keys[string(kv.Key)]; got == nil || got.String() != kv.String() {
			t.Errorf("%v, and the source has %v", got, kv)
		}
	}
}

// TestFragments: revisions that take several messages arrive whole (W1).
func TestFragments(t *testing.T) {
	e := servertest.StartEtcd(t)
	c := servertest.Client(t, e.Endpoint())
	r := connect(t, e.Endpoint())
	const revisions, changes = 5, 7
	for range revisions {
		var ops []clientv3.Op
		for i := range changes {
			ops = append(ops, clientv3.OpPut(fmt.Sprint(i), strings.Repeat("x", 190_000)))
		}
		if _, err := c.Txn(t.Context()).Then(ops...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	w, err := r.Watch(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	fragments := 0
	for seen := 0; seen < revisions; {
		message, err := w.stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if message.Fragment {
			fragments++
		}
		whole, err := w.whole.add(message)
		if err != nil {
			t.Fatal(err)
		}
		for _, rev := range whole {
			if seen++; len(rev.Events) != changes {
				t.Errorf("revision %d has %d changes of %d", rev.Number, len(rev.Events), changes)
			}
		}
	}
	if fragments == 0 {
		t.Error("every message was whole, so nothing was tested")
	}
}

// TestOmittedDelete: an etcd that leaves out the deletes of its compacted revision is found out (W3).
func TestOmittedDelete(t *testing.T) {
	e := servertest.StartEtcd(t)
	c := servertest.Client(t, e.Endpoint())
	r := connect(t, e.Endpoint())
	if !omitsDeletes(r.Version) {
		t.Skipf("etcd %s leaves out no delete", r.Version)
	}
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(c.Put(ctx, "a", ""))                                                       // revision 2
	must(c.Txn(ctx).Then(clientv3.OpPut("b", ""), clientv3.OpDelete("a")).Commit()) // 3
	must(c.Put(ctx, "c", ""))                                                       // 4
	must(c.Compact(ctx, 3, clientv3.WithCompactPhysical()))
	w, err := r.Watch(ctx, 3)
	must(w, err)
	revisions, err := w.Next()
	must(revisions, err)
	if len(revisions[0].Events) != 1 {
		t.Errorf("revision 3 is %v; this etcd does not leave out the delete", revisions[0].Events)
	}
	batches, err := NewDeleteChecker(r).Add(ctx, revisions)
	must(batches, err)
	if len(batches) != 1 || batches[0].Keys != 2 {
		t.Errorf("the sieve returns %+v, and the source has 2 keys", batches)
	}
	// From a later revision on nothing can be missing.
	w, err = r.Watch(ctx, 4)
	must(w, err)
	revisions, err = w.Next()
	must(revisions, err)
	if batches, err = NewDeleteChecker(r).Add(ctx, revisions); err != nil || len(batches) != 1 || batches[0].Keys != -1 {
		t.Errorf("the sieve returns %+v, %v", batches, err)
	}
}

// TestCompacted: the compacted revision is found, whether the source ever compacted or not.
func TestCompacted(t *testing.T) {
	e := servertest.StartEtcd(t)
	c := servertest.Client(t, e.Endpoint())
	r := connect(t, e.Endpoint())
	for range 30 {
		if _, err := c.Put(t.Context(), "k", "v"); err != nil {
			t.Fatal(err)
		}
	}
	known := ident.Revision(0)
	for _, at := range []ident.Revision{1, 7, 7, 31} {
		if at > 1 && at != known {
			if _, err := c.Compact(t.Context(), int64(at)); err != nil {
				t.Fatal(err)
			}
		}
		var err error
		if known, err = r.Compacted(t.Context(), known); err != nil || known != at {
			t.Fatalf("the compacted revision is %d (%v), and not %d", known, err, at)
		}
	}
	w, err := r.Watch(t.Context(), 12)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Next(); !errors.As(err, new(*CompactedError)) {
		t.Errorf("a watch from a compacted revision ends with %v", err)
	}
}

// TestSnapshot: a snapshot has what the source had before it was taken.
func TestSnapshot(t *testing.T) {
	e := servertest.StartEtcd(t)
	c := servertest.Client(t, e.Endpoint())
	if _, err := c.Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	r := connect(t, e.Endpoint())
	path := t.TempDir() + "/snapshot"
	var arrived, all int64
	if err := r.Snapshot(t.Context(), vfs.Default, path, func(bytes, of int64) { arrived, all = bytes, of }); err != nil {
		t.Fatal(err)
	}
	f, err := etcdfile.Open(path, etcdfile.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if s, err := f.Status(t.Context()); err != nil || s.Revision != 2 || s.TotalKey != 1 || arrived != all {
		t.Errorf("it has %+v, %v; %d bytes of %d have arrived", s, err, arrived, all)
	}
}

// TestLogin: a source with users is read by a user with the role root, also when its token has ended.
func TestLogin(t *testing.T) {
	e := servertest.StartEtcd(t, "--bcrypt-cost=4")
	c := servertest.Client(t, e.Endpoint())
	r := connect(t, e.Endpoint())
	for _, step := range []func() error{
		func() error { _, err := c.UserAdd(t.Context(), "root", "secret"); return err },
		func() error { _, err := c.UserGrantRole(t.Context(), "root", "root"); return err },
		func() error { _, err := c.AuthEnable(t.Context()); return err },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.Revision(t.Context()); err == nil {
		t.Error("the source answers a caller without a name")
	}
	fs := vfs.NewMem()
	write := func(password string) {
		f, err := fs.Create("password", vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = f.Write([]byte(password + "\n"))
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	write("wrong")
	u, _ := url.Parse(e.Endpoint())
	s, err := New(Options{Endpoints: []url.URL{*u}, User: "root", PasswordFile: "password", FS: fs})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Connect(t.Context(), false); err == nil || strings.Contains(err.Error(), "wrong") {
		t.Errorf("with a wrong password it says %v", err)
	}
	write("secret")
	r, err = s.Connect(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	other := "none"
	r.token.Store(&other) // as if the token had ended
	if _, err := r.Revision(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestInsecure: nothing is sent to another machine in the clear unless that is allowed (W5).
func TestInsecure(t *testing.T) {
	for text, insecure := range map[string]bool{"http://10.1.2.3:2379": true, "https://10.1.2.3:2379": false, "http://127.0.0.1:1": false, "http://localhost:1": false, "http://[::1]:1": false} {
		u, _ := url.Parse(text)
		if _, err := New(Options{Endpoints: []url.URL{*u}, FS: vfs.Default}); errors.Is(err, ErrInsecure) != insecure {
			t.Errorf("%s: %v", text, err)
		}
		if _, err := New(Options{Endpoints: []url.URL{*u}, FS: vfs.Default, Insecure: true}); err != nil {
			t.Errorf("%s, allowed: %v", text, err)
		}
	}
}

// TestRenewedCertificate: a new connection shows the certificate that the files have by then.
func TestRenewedCertificate(t *testing.T) {
	authority, dir := servertest.NewAuthority(t), t.TempDir()
	ca := servertest.WriteFile(t, dir, "ca.pem", authority.PEM)
	config := authority.Client(authority.Issue(servertest.Leaf{Name: "server", Hosts: []string{"127.0.0.1"}}))
	config.ClientAuth = tls.RequireAnyClientCert
	config.NextProtos = []string{"h2"}
	var fresh freshTLS
	for i, name := range []string{"first", "second"} {
		cert, key := authority.Issue(servertest.Leaf{Name: name}).Write(t, dir, "client")
		if i == 0 {
			s, err := New(Options{CertFile: cert, KeyFile: key, CAFile: ca, FS: vfs.Default})
			if err != nil {
				t.Fatal(err)
			}
			fresh = freshTLS{credentials.NewTLS(nil), s.tls, "127.0.0.1"}
		}
		here, there := net.Pipe()
		server := tls.Server(there, config)
		go func() { _, _, _ = fresh.ClientHandshake(t.Context(), "127.0.0.1", here) }()
		if err := server.HandshakeContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		if shown := server.ConnectionState().PeerCertificates[0].Subject.CommonName; shown != name {
			t.Errorf("the certificate of %q is shown, not that of %q", shown, name)
		}
		_ = here.Close()
	}
}
