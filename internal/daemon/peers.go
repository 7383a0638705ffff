package daemon

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/api/server"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/peerlist"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// openPeerPorts opens the addresses of all peer URLs, unless they are open. http and https URLs can
// share an address, and so can unix and unixs URLs. If the system chooses a port, openPeerPorts
// puts it into the advertised URLs, because the ids of a new cluster depend on them.
func (m *Member) openPeerPorts() error {
	if m.peerPorts != nil {
		return nil
	}
	ports := chosenPorts{}
	if err := m.openPortsOf(&m.peerPorts, m.config.ListenPeerURLs, peerKind, "--listen-peer-urls", ports); err != nil {
		return err
	}
	m.peersOpened = time.Now()
	m.config.InitialAdvertisePeerURLs = ports.substitute(m.config.InitialAdvertisePeerURLs)
	m.config.InitialCluster = slices.Clone(m.config.InitialCluster)
	for i, member := range m.config.InitialCluster {
		if member.Name == m.config.Name {
			m.config.InitialCluster[i].PeerURLs = ports.substitute(member.PeerURLs)
		}
	}
	return nil
}

// newTransport creates the transport to the other members. It tells them which versions of the state machine this
// member supports. An incarnation is a random id of a member's data directory; a new one shows that data was lost.
func (m *Member) newTransport(id wiring.Identity) (node.Transport, error) {
	if err := m.openPeerPorts(); err != nil {
		return nil, err
	}
	if err := m.preparePeerTLS(); err != nil {
		return nil, err
	}
	m.transport = transport.New(transport.Config{
		Identity: id.Identity,
		URLs:     config.URLStrings(m.config.InitialAdvertisePeerURLs),
		Hello: transport.Hello{MachineMin: machine.Oldest(), MachineMax: cmp.Or(m.env.MachineMax, machine.Latest()), Version: server.Version, Existing: !id.New,
			Priority: int8(m.config.LeaderPriority), Reports: true},
		ClientTLS: m.peerClientTLS(),
		Secured:   m.peerTLS.Track,
		Page:      m.servePeerHTTP,
		Join:      m.admit,
		Dial:      m.dial,

		Incarnations:     id.Incarnations,
		KeepIncarnations: id.SaveIncarnations,

		Limits: transport.Limits{
			DeadAfter:     m.config.RaftReadTimeout,
			WriteTimeout:  m.config.RaftWriteTimeout,
			ProbeInterval: min(time.Second, m.config.RaftReadTimeout/3),
		},
		SnapshotBytesPerSecond: m.config.SnapshotRateBytes,

		Logger:     m.logger.Named("peer"),
		Registerer: m.registry,
	})
	return m.transport, nil
}

// peerPortTLS returns the TLS settings of a peer port, or nil if it has no TLS.
func (m *Member) peerPortTLS(p *port) *tls.Config {
	if !p.secure {
		return nil
	}
	return m.peerServerTLS()
}

// servePeers accepts connections of other members until the transport is closed.
func (m *Member) servePeers() {
	for _, p := range m.peerPorts {
		secure := m.peerPortTLS(p)
		m.peersServed.Go(func() {
			if err := m.transport.Serve(p.listener, secure, p.plain); err != nil {
				m.node.Fail(fmt.Errorf("serve the other members at %s: %w", p.listener.Addr(), err))
			}
		})
		m.logger.Info("listening for other members", zap.String("address", p.listener.Addr().String()), zap.Bool("tls", p.secure))
	}
}

// stopTransport closes the connections to the other members and the peer ports.
func (m *Member) stopTransport() {
	if m.transport != nil {
		m.transport.Close()
	}
	for _, p := range m.peerPorts {
		_ = p.listener.Close() // the transport has closed the ports that it served
	}
	m.peersServed.Wait()
}

// describePeers describes the addresses of the other members and of this one.
func (m *Member) describePeers() []string {
	members := m.node.Replica.Machine().Members()
	var others []string
	for _, one := range members {
		if one.ID != m.node.MemberID() {
			others = append(others, fmt.Sprintf("%s (%v) at %s", cmp.Or(one.Name, "unnamed"), one.ID, strings.Join(one.PeerURLs, ", ")))
		}
	}
	var at []string
	for _, p := range m.peerPorts {
		at = append(at, p.listener.Addr().String())
	}
	line := fmt.Sprintf("Listening for other members at %s", strings.Join(at, ", "))
	switch {
	case len(others) > 0:
		return []string{line + ".", fmt.Sprintf("The other members: %s.", strings.Join(others, "; "))}
	case len(members) == 0:
		return []string{line + "; waiting for the leader to send the cluster's data."}
	}
	return []string{line + "; there are none."}
}

// listenAt opens an address, through the replacement network if a test has set one.
func (m *Member) listenAt(network, address string) (net.Listener, error) {
	if m.env.Listen != nil {
		return m.env.Listen(network, address)
	}
	l, err := listen(network, address, m.config.SocketReusePort)
	if err == nil && network == "unix" && m.socketMode != 0 && !strings.HasPrefix(address, "@") { // an abstract socket has no file
		if err := os.Chmod(address, m.socketMode); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	return l, err
}

func (m *Member) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if m.env.Dial != nil {
		return m.env.Dial(ctx, network, address)
	}
	d := net.Dialer{LocalAddr: m.ownAddress(network)}
	if d.LocalAddr == nil && network == "tcp" {
		d.LocalAddr = m.listedSource(address)
	}
	return d.DialContext(ctx, network, address)
}

// ownAddress returns the source address for connections to other members, if the feature gate SetMemberLocalAddr is
// enabled. It is the first IP address in --initial-advertise-peer-urls. With nil, the system chooses the address.
func (m *Member) ownAddress(network string) net.Addr {
	if network != "tcp" || !m.config.Enabled(config.SetMemberLocalAddr) {
		return nil
	}
	for _, u := range m.config.InitialAdvertisePeerURLs {
		if ip := net.ParseIP(u.Hostname()); ip != nil && !ip.IsUnspecified() {
			return &net.TCPAddr{IP: ip}
		}
	}
	return nil
}

// membersResponse is the answer to GET /members on the peer port. A member that starts uses it to identify the cluster.
type membersResponse struct {
	Cluster string       `json:"cluster"` // in hexadecimal, like all ids here
	Members []memberInfo `json:"members"`
	Removed []string     `json:"removed,omitempty"`
}

type memberInfo struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"`
	IsLearner  bool     `json:"isLearner,omitempty"`
	HasRun     bool     `json:"hasRun,omitempty"` // the answering member has been connected to it
}

// servePeerHTTP answers an HTTP request on the peer port.
func (m *Member) servePeerHTTP(_ context.Context, path string) (status int, body []byte) {
	var answer any
	switch path {
	case "/version":
		answer = map[string]string{"etcdserver": server.EtcdVersion, "holdfast": server.Version}
	case "/health":
		answer = map[string]string{"health": strconv.FormatBool(m.node.Status().Leader != 0)}
	case "/members":
		answer = m.listMembers()
	case "/peers":
		status := peerlist.StatusOf(m.node, func(id ident.MemberID) bool { return m.transport.Met(id) != 0 })
		status.URL = m.listedURL
		answer = status
	default:
		return 0, nil
	}
	body, err := json.Marshal(answer)
	if err != nil {
		return http.StatusInternalServerError, nil
	}
	return http.StatusOK, append(body, '\n')
}

// listMembers answers GET /members. A starting member learns from it whether it was removed or has run before.
func (m *Member) listMembers() membersResponse {
	page := membersResponse{Cluster: m.node.ClusterID().String(), Members: []memberInfo{}}
	for _, one := range m.node.Replica.Machine().AllMembers() {
		if one.Removed {
			page.Removed = append(page.Removed, one.ID.String())
			continue
		}
		page.Members = append(page.Members, memberInfo{ID: one.ID.String(), Name: one.Name, PeerURLs: one.PeerURLs, ClientURLs: one.ClientURLs, IsLearner: one.Learner,
			HasRun: m.transport.Met(one.ID) != 0})
	}
	return page
}

// maxResponseBytes limits how much of another member's answer is read.
const maxResponseBytes = 4 << 20

// errEtcdPeer means that a peer URL of the initial cluster belongs to an etcd.
var errEtcdPeer = errors.New(`members of etcd and Holdfast cannot be mixed in one cluster. Start a new cluster with --follow=<client URLs of the etcd>, ` +
	`which copies it and can take over without a pause, or make one from its snapshot with "holdfast import". ` +
	`If this member was added to the etcd cluster, remove it there ("etcdctl member remove")`)

// fetchMembers requests the members of the cluster from a peer URL.
func (m *Member) fetchMembers(ctx context.Context, u url.URL, timeout time.Duration) (page membersResponse, err error) {
	response, body, err := m.requestPeer(ctx, u, "/members", nil, timeout)
	if err != nil {
		return page, err
	}
	if response.StatusCode != http.StatusOK {
		return page, fmt.Errorf("ask %s who the members are: it answers %s; is it the peer URL of a Holdfast member?", u.String(), response.Status)
	}
	if bytes.HasPrefix(body, []byte("[")) && response.Header.Get("X-Etcd-Cluster-ID") != "" { // etcd sends a bare list
		return page, fmt.Errorf("%s is a member of an etcd cluster: %w", u.String(), errEtcdPeer)
	}
	if err := json.Unmarshal(body, &page); err != nil {
		return page, fmt.Errorf("ask %s who the members are: %w; is it the peer URL of a Holdfast member?", u.String(), err)
	}
	return page, nil
}

// requestPeer sends an HTTP request to a peer URL, and returns the response and its body. With content it is a POST.
func (m *Member) requestPeer(ctx context.Context, u url.URL, path string, content []byte, timeout time.Duration) (*http.Response, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	network, address := addressOf(u)
	request := url.URL{Scheme: "http", Host: u.Host, Path: path}
	httpTransport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return m.dial(ctx, network, address) },
	}
	if config.IsSecure(u) {
		request.Scheme = "https"
		tls := m.peerClientTLS()
		if tls == nil {
			return nil, nil, fmt.Errorf("%s speaks TLS, and there is no certificate for it: set --peer-cert-file and --peer-key-file, or --peer-auto-tls", u.String())
		}
		httpTransport.TLSClientConfig = tls(u.Hostname())
	}
	if network == "unix" {
		request.Host = "localhost"
	}
	method := http.MethodGet
	if content != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(ctx, method, request.String(), bytes.NewReader(content))
	if err != nil {
		return nil, nil, err
	}
	client := &http.Client{Transport: httpTransport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(r)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxResponseBytes))
	return response, body, err
}
