package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/peerlist"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/datadir"
)

const (
	// statusTimeout is how long a newcomer waits for the status of a member, and admitTimeout for the leader's decision.
	statusTimeout, admitTimeout = 3 * time.Second, 8 * time.Second
)

// ErrStillListed accompanies ErrRemoved if the member is still in its list of peers. Its next start joins anew.
var ErrStillListed = errors.New("it is still listed, so its next start joins the cluster as a new member")

// explainRemoval adds ErrStillListed to the error of a removed member, if that applies.
func (m *Member) explainRemoval(err error) error {
	if m.list == nil || !errors.Is(err, ErrRemoved) {
		return err
	}
	if list, _ := m.list.URLs(); !slices.Contains(list, m.listedURL) {
		return err
	}
	return fmt.Errorf("%w; %w", err, ErrStillListed)
}

// newcomer returns the state with which this member looks for its cluster by the list.
func (m *Member) newcomer(dir *datadir.Dir) *peerlist.Newcomer {
	c := &m.config
	return &peerlist.Newcomer{
		Request: peerlist.Request{Name: c.Name, URL: m.listedURL, Attempt: peerlist.ID(rand.Uint64()),
			MachineMin: machine.Oldest(), MachineMax: cmp.Or(m.env.MachineMax, machine.Latest())},
		Token: c.InitialClusterToken, List: m.list.URLs, Dir: dir, Network: peerNetwork{m}, Clock: node.SystemClock(),
		Waiting: m.waitingFor,
		Obstacle: func(ctx context.Context) error {
			if c.InitialClusterState == "existing" {
				return errors.New("--initial-cluster-state is existing")
			}
			return wiring.CheckNoArchive(ctx, c, m.fs)
		},
	}
}

// enter founds a cluster with the listed members, or has this member admitted. The peer ports and their TLS are ready.
func (m *Member) enter(ctx context.Context, dir *datadir.Dir) (wiring.Bootstrap, error) {
	n := m.newcomer(dir)
	var end func()
	n.Announce, end = m.serveEarly()
	defer end() // a member must not say that it is empty once it talks to the others
	entry, err := n.Enter(ctx)
	if err != nil {
		return wiring.Bootstrap{}, err
	}
	b, err := wiring.BootstrapOf(entry, n.Token, n.Request.Name, m.listedURL)
	if err != nil || b.Members == nil || len(m.config.Follow) == 0 {
		return b, err
	}
	for i := range b.Members { // the founders may know each other by different names, but agree on the URLs
		b.Members[i].Name = cmp.Or(b.Members[i].Name, entry.Founders[i])
	}
	err = m.bootstrapFollower(ctx, &b, b.Members[0])
	return b, err
}

// rejoin has a member admitted anew whose directory is that of a removed member. For any other it returns no ids.
func (m *Member) rejoin(ctx context.Context, dir *datadir.Dir) (b wiring.Bootstrap, err error) {
	if m.config.ForceNewCluster {
		return b, nil
	}
	if err := m.preparePeerTLS(); err != nil {
		return b, err
	}
	// A member that is not told in time starts, is refused by the others, and starts again.
	limited, cancel := context.WithTimeout(ctx, peerQueryTimeout)
	defer cancel()
	if !m.newcomer(dir).WasRemoved(limited, dir.Identity()) {
		return b, nil
	}
	m.logger.Warn("the cluster has removed this member; it asks for admission, and keeps its files as they are until then", zap.Stringer("member", dir.Identity().Member))
	return m.bootstrap(ctx, dir)
}

// checkOnlyCopy refuses a member that has yet to take its listed URL if another listed process is the same member. That
// happens when a backup was restored on several machines, and each would become a cluster of its own. The peer ports
// answer by now, so of two that start together at least one sees the other.
func (m *Member) checkOnlyCopy(ctx context.Context) error {
	id := m.core.Dir().Identity().Member
	elsewhere := func(one member.Member) bool { return one.ID == id && !one.In([]string{m.listedURL}) }
	if m.list == nil || !slices.ContainsFunc(m.node.Replica.Machine().Members(), elsewhere) {
		return nil
	}
	if at := m.newcomer(m.core.Dir()).FindCopy(ctx, id); at != "" {
		return fmt.Errorf("%s is also member %v, so both were restored or copied from the same data, and each would become a cluster of its own: "+
			"keep the data on one listed member, and start the others with empty directories", at, id)
	}
	return nil
}

// serveEarly answers GET /peers at the peer ports until end, with the status that was last passed to announce.
// Without it, founders would wait for each other forever.
func (m *Member) serveEarly() (announce func(peerlist.Status), end func()) {
	var status atomic.Pointer[peerlist.Status]
	early := listener.NewEarly(&http.Server{ReadTimeout: statusTimeout, WriteTimeout: statusTimeout, MaxHeaderBytes: 16 << 10, ErrorLog: log.New(io.Discard, "", 0),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if s := status.Load(); s != nil && r.URL.Path == "/peers" {
				w.Header().Set("Content-Type", "application/json")
				_ = json.NewEncoder(w).Encode(s)
				return
			}
			http.Error(w, "this member is not part of a cluster yet", http.StatusServiceUnavailable)
		})})
	for _, p := range m.peerPorts {
		p.listener = early.Serve(p.listener, m.peerPortTLS(p), p.plain)
	}
	return func(s peerlist.Status) { status.Store(&s) }, func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		early.End(ended) // closes its connections; the ports stay open
	}
}

// admit answers POST /join. caller is the verified certificate of the connection, or nil.
func (m *Member) admit(ctx context.Context, caller *x509.Certificate, body []byte) (status int, answer []byte) {
	var r peerlist.Request
	err := json.Unmarshal(body, &r)
	u, urlErr := url.Parse(r.URL)
	switch {
	case err != nil || urlErr != nil || u.Hostname() == "":
		return http.StatusBadRequest, []byte("the request must be JSON with a peer URL")
	case caller == nil:
		return http.StatusForbidden, []byte("a joining member needs a verified certificate, but this connection has none")
	case caller.VerifyHostname(u.Hostname()) != nil:
		return http.StatusForbidden, fmt.Appendf(nil, "the certificate of the joining member is not valid for %q, the host of its peer URL", u.Hostname())
	case m.core.Keeper() == nil:
		return http.StatusConflict, []byte("it runs without --peers and --peers-file, so it admits no new members")
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	admitted, err := m.core.Keeper().Admit(ctx, r)
	if err == nil {
		answer, err = json.Marshal(admitted)
	}
	if err != nil {
		return http.StatusConflict, []byte(err.Error())
	}
	return http.StatusOK, answer
}

// peerNetwork reaches the other members for a newcomer.
type peerNetwork struct{ m *Member }

// Status implements peerlist.Network.
func (n peerNetwork) Status(ctx context.Context, url string) (s peerlist.Status, err error) {
	err = n.ask(ctx, statusTimeout, url, "/peers", nil, &s)
	return s, err
}

// Join implements peerlist.Network.
func (n peerNetwork) Join(ctx context.Context, url string, r peerlist.Request) (a peerlist.Admission, err error) {
	body, err := json.Marshal(r)
	if err == nil {
		err = n.ask(ctx, admitTimeout, url, "/join", body, &a)
	}
	if err == nil && (a.Cluster == 0 || a.Member == 0) {
		err = errors.New("its answer has no ids")
	}
	return a, err
}

// ask sends a request to a peer URL and decodes the answer. Its errors are short, because they are shown for each member.
func (n peerNetwork) ask(ctx context.Context, timeout time.Duration, peerURL, path string, body []byte, answer any) error {
	u, err := url.Parse(peerURL)
	if err != nil {
		return err
	}
	response, content, err := n.m.requestPeer(ctx, *u, path, body, timeout)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case untrusted:
		return fmt.Errorf("%w; all members need the same secret or CA", err)
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return errors.New("it is an etcd or a release without --peers; upgrade it first")
	case response.StatusCode != http.StatusOK:
		return errors.New(strings.TrimSpace(strings.ToValidUTF8(string(content[:min(len(content), 400)]), "")))
	}
	return json.Unmarshal(content, answer)
}

// awaitVote gives a newcomer some time to be promoted before it serves clients, because a learner refuses most requests.
func (m *Member) awaitVote(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, promotionTimeout)
	defer cancel()
	for m.list != nil && m.bootstrapped && m.node.Status().Learner && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
	}
}

// listedMembers returns the ids of the members that the list has.
func (m *Member) listedMembers() (ids []uint64) {
	for _, one := range m.node.Replica.Machine().Members() {
		if m.list != nil && m.core.Keeper().Lists(one) {
			ids = append(ids, uint64(one.ID))
		}
	}
	return ids
}

// reportList adds the list and the files of removed members to this member's report.
func (m *Member) reportList(d *holdfastpb.MemberDetails) {
	d.RemovedFolders, _ = m.core.Dir().SetAsideCopies() // a directory that cannot be listed has other symptoms
	for i, path := range d.RemovedFolders {
		d.RemovedFolders[i] = strings.ToValidUTF8(path, "?")
	}
	if m.list != nil {
		var err error
		if d.Peers, err = m.list.URLs(); err != nil {
			d.PeersError = strings.ToValidUTF8(err.Error(), "?")
		}
	}
}
