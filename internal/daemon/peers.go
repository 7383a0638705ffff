package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/api/server"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/survey"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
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
	return m.peerTLS.ServerConfig("http/1.1")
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

// dial connects to another member, from this member's own address if that is
// configured or follows from --peers.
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

// servePeerHTTP answers an HTTP request on the peer port.
func (m *Member) servePeerHTTP(_ context.Context, path string) (status int, body []byte) {
	var answer any
	switch path {
	case "/version":
		answer = map[string]string{"etcdserver": server.EtcdVersion, "holdfast": server.Version}
	case "/health":
		answer = map[string]string{"health": strconv.FormatBool(m.node.Status().Leader != 0)}
	case "/members":
		s := survey.StatusOf(m.node, m.transport.Met)
		answer = survey.MembersPage{Cluster: s.Cluster, Members: s.Members, Removed: s.Removed}
	case "/peers":
		// Tell the others that --force-new-cluster is under way here.
		forces := m.config.ForceNewCluster && !m.node.Status().HadLeader
		s := survey.StatusOf(m.node, m.transport.Met)
		s.URL, s.Forces = m.listedURL, forces
		answer = s
	default:
		return 0, nil
	}
	body, err := json.Marshal(answer)
	if err != nil {
		return http.StatusInternalServerError, nil
	}
	return http.StatusOK, append(body, '\n')
}
