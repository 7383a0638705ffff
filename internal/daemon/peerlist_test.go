package daemon_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"holdfast/internal/daemon"
	"holdfast/internal/lib/tlsconf"
	"holdfast/internal/testkit/servertest"
)

// listedCluster has members in this process that share a --peers-file and one certificate.
type listedCluster struct {
	*cluster
	dir       string
	authority *servertest.Authority
	pair      servertest.Pair
	members   []*listedMember
}

// listedMember is a member that starts in the background, because it may wait for others.
type listedMember struct {
	*testMember
	metrics, data string
	logs          *observer.ObservedLogs
	cancel        func()
	started       chan error
}

// newListed returns n members that are not running yet. The list has the first listed ones.
func newListed(t *testing.T, n, listed int, flags ...string) *listedCluster {
	if testing.Short() {
		t.Skip("a long test")
	}
	t.Parallel()
	c := &listedCluster{cluster: &cluster{t: t}, dir: t.TempDir(), authority: servertest.NewAuthority(t)}
	c.pair = c.authority.Issue(servertest.Leaf{Hosts: []string{"127.0.0.1"}})
	cert, key := c.pair.Write(t, c.dir, "peer")
	ca := servertest.WriteFile(t, c.dir, "ca.crt", c.authority.PEM)
	for i := range n {
		m := &listedMember{testMember: &testMember{name: fmt.Sprint("m", i+1), peer: servertest.FreeAddress(t), client: servertest.FreeAddress(t)},
			metrics: servertest.FreeAddress(t)}
		m.data = filepath.Join(c.dir, m.name)
		var err error
		m.config, err = daemon.ParseConfig(append([]string{"--name=" + m.name, "--data-dir=" + m.data, "--peers-file=" + filepath.Join(c.dir, "peers"),
			"--peer-cert-file=" + cert, "--peer-key-file=" + key, "--peer-trusted-ca-file=" + ca, "--listen-client-urls=http://" + m.client,
			"--listen-metrics-urls=http://" + m.metrics, "--block-cache-bytes=4MiB", "--heartbeat-interval=50", "--election-timeout=500", "--unsafe-no-fsync"}, flags...)...)
		if err != nil {
			t.Fatal(err)
		}
		c.members = append(c.members, m)
		t.Cleanup(func() {
			c.end(m)
			if t.Failed() && m.logs != nil {
				for _, line := range m.logs.All() {
					t.Log(m.name, line.Time.Format("05.000"), line.Message, line.ContextMap())
				}
			}
		})
	}
	c.setList(c.members[:listed]...)
	return c
}

func (c *listedCluster) setList(members ...*listedMember) {
	text := "# the members\n"
	for _, m := range members {
		text += m.name + "=https://" + m.peer + "\n"
	}
	servertest.WriteFile(c.t, c.dir, "peers", []byte(text))
}

// launch begins the start of members.
func (c *listedCluster) launch(members ...*listedMember) {
	for _, m := range members {
		core, logs := observer.New(zap.InfoLevel)
		ctx, cancel := context.WithCancel(context.Background())
		started := make(chan error, 1)
		m.logs, m.cancel, m.started = logs, cancel, started
		go func() {
			var err error
			m.Member, err = daemon.Start(ctx, m.config, daemon.SmallFiles(daemon.Options{Logger: zap.New(core)}))
			started <- err
		}()
	}
}

// serve waits until launched members serve clients.
func (c *listedCluster) serve(members ...*listedMember) {
	c.t.Helper()
	for _, m := range members {
		select {
		case err := <-m.started:
			if m.started = nil; err != nil {
				c.t.Fatalf("%s: %v", m.name, err)
			}
		case <-time.After(waitTimeout):
			c.t.Fatalf("%s does not start: %s", m.name, m.readiness())
		}
	}
}

func (c *listedCluster) run(members ...*listedMember) {
	c.t.Helper()
	c.launch(members...)
	c.serve(members...)
}

// end ends members, also during their start.
func (c *listedCluster) end(members ...*listedMember) {
	for _, m := range members {
		if m.started != nil {
			m.cancel()
			<-m.started
			m.started = nil
		}
		if m.Member != nil {
			_ = m.Close()
			m.Member = nil
		}
	}
}

func (c *listedCluster) wipe(members ...*listedMember) {
	c.t.Helper()
	c.end(members...)
	for _, m := range members {
		if err := os.RemoveAll(m.data); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (m *listedMember) readiness() string {
	r, err := http.Get("http://" + m.metrics + "/readyz")
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body)
	return string(body)
}

// waits checks that the start of a member waits, and that /readyz comes to say all of words.
func (c *listedCluster) waits(m *listedMember, words ...string) {
	c.t.Helper()
	c.eventually(m.name+" says what it waits for", func(context.Context) error {
		if len(m.started) > 0 {
			c.t.Fatalf("%s does not wait for %q", m.name, words)
		}
		if said := m.readiness(); slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(said, word) }) {
			return fmt.Errorf("/readyz says %q, not %q", said, words)
		}
		return nil
	})
}

// voters waits until exactly these members vote, and each has the key greeting.
func (c *listedCluster) voters(members ...*listedMember) {
	c.t.Helper()
	var want []string
	for _, m := range members {
		want = append(want, fmt.Sprint(m.name, " [https://", m.peer, "] false"))
	}
	client := c.to(members[0].testMember)
	c.eventually("the voters", func(ctx context.Context) error {
		r, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		var got []string
		for _, m := range r.Members {
			got = append(got, fmt.Sprint(m.Name, " ", m.PeerURLs, " ", m.IsLearner))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("the members are %q, not %q", got, want)
		}
		return nil
	})
	for _, m := range members {
		c.mustRead(c.to(m.testMember), "greeting", "hello")
	}
}

func (c *listedCluster) greet(m *listedMember) { c.put(c.to(m.testMember), "greeting", "hello") }

// Two of three neither found a cluster at the first start, nor after they were emptied while the third is away.
func TestListedMembersFoundOnlyTogether(t *testing.T) {
	c := newListed(t, 3, 3)
	a, b, third := c.members[0], c.members[1], c.members[2]
	c.launch(a, b)
	c.waits(a, "no answer from: https://"+third.peer)
	c.launch(third)
	c.serve(c.members...)
	c.greet(third)
	c.voters(c.members...)

	c.end(third)
	c.wipe(a, b)
	c.launch(a, b)
	c.waits(a, "no answer from: https://"+third.peer)
	c.waits(b, "no answer from: https://"+third.peer)
	c.launch(third)
	c.waits(a, "there is data at https://"+third.peer, "--force-new-cluster")

	c.end(third)
	third.config.ForceNewCluster = true
	c.run(third)
	c.serve(a, b)
	c.voters(c.members...)
}

// A member that is removed while it is listed comes back with a new id. Its files stay untouched until it is admitted,
// and are kept afterwards.
func TestRemovedListedMemberComesBack(t *testing.T) {
	c := newListed(t, 3, 3)
	c.run(c.members...)
	a, b, gone := c.members[0], c.members[1], c.members[2]
	c.greet(a)
	id := daemon.ID(gone.Member)
	client := c.to(a.testMember)
	c.eventually("remove a member", func(ctx context.Context) error { return servertest.RemoveMember(ctx, client, id) })
	select {
	case <-gone.Done():
	case <-time.After(waitTimeout):
		t.Fatal("the removed member goes on")
	}
	if err := gone.Err(); !errors.Is(err, daemon.ErrRemoved) || !errors.Is(err, daemon.ErrStillListed) {
		t.Fatalf("the removed member ends with %v", err)
	}
	c.end(gone)

	gone.config.PeersFile, gone.config.Peers = "", []string{"m1=" + a.peer, "m2=" + b.peer, "m3=" + gone.peer}
	c.setList(a, b)
	for _, m := range []*listedMember{a, b} {
		servertest.WaitFor(t, "the shorter list", func() bool { return m.logs.FilterMessage("read the list of members").Len() == 2 })
	}
	c.launch(gone)
	c.waits(gone, "the leader's list does not have this peer URL")
	if _, err := os.Stat(filepath.Join(gone.data, "FORMAT")); err != nil {
		t.Fatalf("a member that is not admitted has moved its files: %v", err)
	}
	c.setList(c.members...)
	c.serve(gone)
	c.voters(c.members...)
	if daemon.ID(gone.Member) == id {
		t.Error("the member has its old id")
	}
	if _, err := os.Stat(filepath.Join(gone.data, "removed", fmt.Sprintf("%x", id), "FORMAT")); err != nil {
		t.Errorf("the old files are not kept: %v", err)
	}
}

// POST /join admits only a caller with a member's certificate for a listed URL that no connected member has.
func TestJoinIsRefused(t *testing.T) {
	c := newListed(t, 2, 1)
	a, b := c.members[0], c.members[1]
	c.run(a)
	c.greet(a)
	list := fmt.Sprintf("m1=%s,m2=%s,elsewhere=127.0.0.9", a.peer, b.peer)
	servertest.WriteFile(t, c.dir, "peers", []byte(list))
	servertest.WaitFor(t, "the longer list", func() bool { return a.logs.FilterMessage("read the list of members").Len() == 2 })
	own := c.authority.Client(c.pair)
	request := func(address string, least, most int) string {
		return fmt.Sprintf(`{"name":"x","peerURL":"https://%s","machineMin":%d,"machineMax":%d}`, address, least, most)
	}
	for _, test := range []struct {
		name       string
		tls        *tls.Config
		body, want string
	}{
		{"no certificate", c.authority.Client(), request(b.peer, 1, 99), `Post "`},
		{"another authority", c.authority.Client(servertest.NewAuthority(t).Issue(servertest.Leaf{Hosts: []string{"127.0.0.1"}})), request(b.peer, 1, 99), `Post "`},
		{"a client's certificate", c.authority.Client(c.authority.Issue(servertest.Leaf{Name: "app"})), request(b.peer, 1, 99), "403 the certificate of the joining member is not valid"},
		{"another host's URL", own, request("127.0.0.9:2380", 1, 99), "403 the certificate of the joining member is not valid"},
		{"an unlisted URL", own, request(b.client, 1, 99), "409 the leader's list does not have"},
		{"a live member's URL", own, request(a.peer, 1, 99), "409 a connected member has this peer URL"},
		{"another machine version", own, request(b.peer, 98, 99), "409 the cluster has machine version"},
		{"no JSON", own, "{", "400 "},
		{"too long", own, strings.Repeat(" ", 17<<10) + request(b.peer, 1, 99), "400 "},
	} {
		if got := postJoin(test.tls, "https://"+a.peer, test.body); !strings.HasPrefix(got, test.want) {
			t.Errorf("%s: the answer is %q, not %q", test.name, got, test.want)
		}
	}
	c.voters(a)

	// A lost answer is given again. Another start at the same URL must wait.
	attempt := func(n int) string {
		return postJoin(own, "https://"+a.peer, fmt.Sprintf(`{"peerURL":"https://%s","machineMin":1,"machineMax":99,"attempt":"%d"}`, b.peer, n))
	}
	if first, again, other := attempt(1), attempt(1), attempt(2); !strings.HasPrefix(first, "200 ") || again != first || !strings.HasPrefix(other, "409 ") {
		t.Errorf("the answers are %q, %q and %q", first, again, other)
	}
	servertest.WaitFor(t, "the limit of one admission a minute", func() bool {
		got := attempt(2)
		if strings.HasPrefix(got, "200 ") {
			t.Fatalf("a second newcomer was admitted at once: %s", got)
		}
		return strings.Contains(got, "less than a minute ago")
	})
}

// A peer port that asks for no certificate admits nobody.
func TestJoinNeedsACertificate(t *testing.T) {
	c := newCluster(t, 1)
	c.start(c.list...)
	at := "http://" + c.list[0].peer
	if got := postJoin(nil, at, `{"peerURL":"`+at+`"}`); !strings.HasPrefix(got, "403 a joining member needs a verified certificate") {
		t.Errorf("the answer is %q", got)
	}
}

// postJoin returns the status and body of the answer to POST /join, or the error.
func postJoin(secure *tls.Config, at, body string) string {
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}, Timeout: waitTimeout}
	r, err := client.Post(at+"/join", "application/json", strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	answer, _ := io.ReadAll(r.Body)
	return fmt.Sprint(r.StatusCode, " ", string(answer))
}

// A cluster that was started with --initial-cluster moves to a list one member at a time, and then heals.
func TestClusterMovesToAList(t *testing.T) {
	c := newListed(t, 3, 3)
	var first []daemon.InitialMember
	for _, m := range c.members {
		first = append(first, daemon.InitialMember{Name: m.name, PeerURLs: []url.URL{{Scheme: "https", Host: m.peer}}})
	}
	var listing []daemon.Config
	for i, m := range c.members {
		listing = append(listing, m.config)
		m.config.PeersFile, m.config.InitialCluster, m.config.InitialClusterToken = "", first, "an earlier token"
		m.config.ListenPeerURLs, m.config.InitialAdvertisePeerURLs = first[i].PeerURLs, first[i].PeerURLs
	}
	c.run(c.members...)
	c.greet(c.members[0])
	for i, m := range c.members {
		id := daemon.ID(m.Member)
		c.end(m)
		m.config = listing[i]
		c.run(m)
		if c.voters(c.members...); daemon.ID(m.Member) != id {
			t.Errorf("%s has a new id", m.name)
		}
	}
	c.wipe(c.members[0])
	c.run(c.members[0])
	c.voters(c.members...)
}

// A member waits until its file has it, and founds nothing if the state is existing or the archive cannot be read.
func TestListedMemberSaysWhyItWaits(t *testing.T) {
	c := newListed(t, 2, 1)
	m := c.members[1]
	m.config.InitialClusterState = "existing"
	c.launch(m)
	c.waits(m, "this member is not in the list")
	c.setList(m)
	c.waits(m, "--initial-cluster-state is existing")
	c.end(m)
	m.config.InitialClusterState, m.config.Archive = "new", filepath.Join(c.dir, "ca.crt") // a file
	c.launch(m)
	c.waits(m, "--archive cannot be read")
}

// Without --name, a member is the item with one of the machine's addresses.
func TestMemberFindsItself(t *testing.T) {
	secret := servertest.WriteFile(t, t.TempDir(), "secret", tlsconf.NewSecrets().Text())
	start := func(flags ...string) (*daemon.Member, error) {
		c, err := daemon.ParseConfig(append(flags, "--secret-file="+secret, "--data-dir="+t.TempDir(), "--listen-client-urls=https://"+servertest.FreeAddress(t))...)
		if err != nil {
			t.Fatal(err)
		}
		return daemon.Start(servertest.Within(t), c, daemon.SmallFiles(daemon.Options{}))
	}
	own, other := servertest.FreeAddress(t), servertest.FreeAddress(t)
	for flags, want := range map[string]string{
		"--peers=" + own + "," + other:   "several listed members are on this machine",
		"--peers=a=" + own + " --name=b": "this member is not in the list",
		"--peers=a=" + own + " --name=a --initial-advertise-peer-urls=https://" + other: "leave the flag out",
	} {
		if _, err := start(strings.Fields(flags)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", flags, err, want)
		}
	}
	m, err := start("--peers=a=" + own)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if about := strings.Join(m.Describe(), " "); !strings.Contains(about, "Member a (") || !strings.Contains(about, "other members at "+own) {
		t.Errorf("the member says: %s", about)
	}
}

// With --follow, one of the listed founders copies the source, and the others get the copy from it.
func TestListedMembersFollowASource(t *testing.T) {
	c := newListed(t, 3, 3)
	source := newCluster(t, 1)
	source.list[0].fs, source.list[0].config.DataDir = vfs.Default, filepath.Join(c.dir, "source") // a snapshot needs the disk
	source.start(source.list...)
	source.put(source.to(source.list...), "greeting", "hello")
	for _, m := range c.members {
		m.config.Follow = []url.URL{{Scheme: "http", Host: source.list[0].client}}
	}
	c.run(c.members...)
	for _, m := range c.members {
		client := c.to(m.testMember)
		c.eventually(m.name+" votes and has the copy", func(ctx context.Context) error {
			r, err := client.Get(ctx, "greeting")
			if err == nil && r.Count != 1 {
				t.Fatalf("%s lacks the source's key", m.name)
			}
			return err
		})
	}
}

// refused checks that a member does not start, and says why.
func (c *listedCluster) refused(m *listedMember, why string) {
	c.t.Helper()
	c.launch(m)
	select {
	case err := <-m.started:
		if m.started = nil; err == nil || !strings.Contains(err.Error(), why) {
			c.t.Fatalf("%s starts with the error %v; want %q", m.name, err, why)
		}
	case <-time.After(waitTimeout):
		c.t.Fatalf("%s neither starts nor fails: %s", m.name, m.readiness())
	}
}

// clone copies the directory of a stopped member.
func (c *listedCluster) clone(from, to *listedMember) {
	if err := os.CopyFS(to.data, os.DirFS(from.data)); err != nil {
		c.t.Fatal(err)
	}
}

// A copy of a listed member's directory does not start as another item, even while the original is stopped.
func TestClonedDirectoryIsRefused(t *testing.T) {
	c := newListed(t, 2, 1)
	a, b := c.members[0], c.members[1]
	c.run(a)
	c.greet(a)
	c.end(a)
	c.clone(a, b)
	c.setList(a, b)
	c.refused(b, "has the data of the member at https://"+a.peer)

	// The operator may choose the copy. It then starts again without the flag.
	c.wipe(a)
	b.config.ForceNewCluster = true
	c.run(b)
	c.voters(b)
	c.end(b)
	b.config.ForceNewCluster = false
	c.run(b)
	c.voters(b)
}

// Two members with the same data at an unlisted URL, as after a restore on each machine, do not become two clusters.
func TestSecondRestoredMemberIsRefused(t *testing.T) {
	c := newListed(t, 3, 1)
	source, a, b := c.members[0], c.members[1], c.members[2]
	c.run(source)
	c.greet(source)
	c.end(source)
	c.clone(source, a)
	c.clone(source, b)
	c.setList(a, b)
	c.run(a)
	c.voters(a)
	c.refused(b, "https://"+a.peer+" is also member")
	c.voters(a)
}
