package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/url"
	"os"
	"slices"
	"syscall"

	"go.uber.org/zap"

	"holdfast/internal/api/ports"
	"holdfast/internal/config"
	"holdfast/internal/lib/platform"
	"holdfast/internal/lib/tlsconf"
)

// port is an address that the member serves clients or other members at.
type port struct {
	listener      net.Listener
	kind          ports.Kind // or peerKind
	secure, plain bool       // whether clients can use TLS, and whether they can connect without it
}

// peerKind is the kind of a port for other members.
const peerKind ports.Kind = -1

// chosenPorts maps hosts to the ports that the system has chosen, because the settings have port 0.
type chosenPorts map[string]string

// record remembers the port that the system has chosen for l, if u asks for port 0.
func (c chosenPorts) record(u url.URL, l net.Listener) {
	if u.Port() == "0" {
		_, c[u.Hostname()], _ = net.SplitHostPort(l.Addr().String())
	}
}

// substitute replaces port 0 in advertised URLs by the port that the system has
// chosen for the same host. A host without a listener of its own gets the port
// of the alphabetically first one.
func (c chosenPorts) substitute(urls []url.URL) []url.URL {
	urls = slices.Clone(urls)
	for i, u := range urls {
		if u.Port() != "0" || len(c) == 0 {
			continue
		}
		port, ok := c[u.Hostname()]
		if !ok {
			port = c[slices.Sorted(maps.Keys(c))[0]]
		}
		urls[i].Host = net.JoinHostPort(u.Hostname(), port)
	}
	return urls
}

// choosePorts opens the client ports early if the system chooses one of them, because the member has to advertise it.
// Otherwise, the ports are opened when the member is ready, so that clients use other members until then.
func (m *Member) choosePorts() error {
	if !slices.ContainsFunc(m.config.ListenClientURLs, func(u url.URL) bool { return u.Port() == "0" }) {
		return nil
	}
	if err := m.openPorts(); err != nil {
		return err
	}
	m.config.AdvertiseClientURLs = m.chosenPorts.substitute(m.config.AdvertiseClientURLs)
	return nil
}

// openPorts opens the addresses of all client URLs, unless they are open. http and https URLs can
// share an address, and so can unix and unixs URLs.
func (m *Member) openPorts() error {
	if m.ports != nil {
		return nil
	}
	kind := ports.Everything
	if len(m.config.ListenClientHTTPURLs) > 0 {
		kind = ports.OnlyGRPC
	}
	err := errors.Join(
		m.openPortsOf(&m.ports, m.config.ListenClientURLs, kind, "--listen-client-urls", m.chosenPorts),
		m.openPortsOf(&m.ports, m.config.ListenClientHTTPURLs, ports.OnlyHTTP, "--listen-client-http-urls", chosenPorts{}),
		m.openPortsOf(&m.ports, m.config.ListenConsoleURLs, ports.OnlyConsole, "--listen-console-urls", chosenPorts{}),
	)
	if m.probes != nil {
		m.ports = append(m.ports, m.probes...)
		return err
	}
	return errors.Join(err, m.openPortsOf(&m.ports, m.config.ListenMetricsURLs, ports.OnlyProbes, "--listen-metrics-urls", chosenPorts{}))
}

// openPortsOf listens at urls, and appends the ports to opened. URLs with the same address share one port,
// which serves TLS and plain connections. setting is the flag to name in errors, and chosen records the ports
// that the system picks for port 0.
func (m *Member) openPortsOf(opened *[]*port, urls []url.URL, kind ports.Kind, setting string, chosen chosenPorts) error {
	byAddress, whom := map[string]*port{}, "clients"
	if kind == peerKind {
		whom = "other members"
	}
	for _, u := range urls {
		network, address := addressOf(u)
		p := byAddress[network+address]
		if p == nil {
			l, err := m.listenAt(network, address)
			if err != nil && kind != peerKind && u == m.optionalURL {
				m.logger.Warn("clients on this machine have to use the listed address, because the loopback address cannot be used", zap.Error(err))
				continue
			}
			if err != nil {
				return fmt.Errorf("listen for %s at %s: %w; another process may be using the address, choose another with %s", whom, u.String(), err, setting)
			}
			p = &port{listener: l, kind: kind}
			byAddress[network+address] = p
			*opened = append(*opened, p)
			chosen.record(u, l)
		}
		p.secure = p.secure || config.IsSecure(u)
		p.plain = p.plain || !config.IsSecure(u)
	}
	return nil
}

func addressOf(u url.URL) (network, address string) {
	if u.Scheme == "unix" || u.Scheme == "unixs" {
		return "unix", u.Host + u.Path
	}
	return "tcp", u.Host
}

// listen opens an address. It replaces a unix socket that a killed member has left, but not one that is in use.
//
// With reusePort, another process can use the same TCP port if it sets this option too.
func listen(network, address string, reusePort bool) (net.Listener, error) {
	var lc net.ListenConfig
	if reusePort && network == "tcp" {
		lc.Control = platform.ReusePort
	}
	l, err := lc.Listen(context.Background(), network, address)
	if network != "unix" || !errors.Is(err, syscall.EADDRINUSE) {
		return l, err
	}
	info, statErr := os.Lstat(address)
	if statErr != nil || info.Mode().Type() != fs.ModeSocket {
		return nil, err
	}
	conn, dialErr := net.Dial(network, address)
	if dialErr == nil {
		_ = conn.Close()
	}
	if !errors.Is(dialErr, syscall.ECONNREFUSED) {
		return nil, err
	}
	if removeErr := os.Remove(address); removeErr != nil {
		return nil, errors.Join(err, removeErr)
	}
	return lc.Listen(context.Background(), network, address)
}

// servePorts serves clients at all ports until the member stops.
func (m *Member) servePorts() {
	for _, p := range m.ports {
		address := zap.String("address", p.listener.Addr().String())
		var secure *tls.Config
		if p.secure {
			secure = m.tls.ServerConfig(ports.Protocols()...)
			if p.kind == ports.OnlyConsole {
				secure = m.tls.OptionalServerConfig(ports.Protocols()...)
			}
		}
		m.serving.Go(func() {
			if err := m.server.ServeKind(p.listener, secure, p.plain, p.kind); err != nil {
				m.node.Fail(fmt.Errorf("serve clients at %s: %w", p.listener.Addr(), err))
			}
		})
		if p.kind == ports.OnlyProbes {
			m.logger.Info("serving metrics", address)
			continue
		}
		if p.secure {
			m.logger.Info("serving client traffic securely", address)
		}
		if p.plain {
			m.logger.Info("serving client traffic insecurely; this is strongly discouraged outside of a trusted network", address)
		}
	}
}

// ClientEndpoints returns the URLs at which the member listens for gRPC
// clients.
func (m *Member) ClientEndpoints() []string {
	var endpoints []string
	for _, p := range m.ports {
		if p.kind != ports.Everything && p.kind != ports.OnlyGRPC {
			continue
		}
		plain, secure := "http://", "https://"
		if p.listener.Addr().Network() == "unix" {
			plain, secure = "unix://", "unixs://"
		}
		if p.plain {
			endpoints = append(endpoints, plain+p.listener.Addr().String())
		}
		if p.secure {
			endpoints = append(endpoints, secure+p.listener.Addr().String())
		}
	}
	return endpoints
}

// ownHosts returns the hosts by which clients may reach the member: those of its URLs, and the configured ones.
func (m *Member) ownHosts() []string {
	c := &m.config
	hosts, wildcard := certificateHosts(c.ListenClientURLs, c.ListenClientHTTPURLs, c.ListenMetricsURLs, c.ListenConsoleURLs, c.AdvertiseClientURLs)
	if wildcard {
		// If the system does not list the addresses, requests with them may be refused. The error
		// names the setting that allows them.
		addresses, _ := tlsconf.OwnAddresses()
		hosts = append(hosts, addresses...)
		if name, err := os.Hostname(); err == nil {
			hosts = append(hosts, name)
		}
	}
	// DNS cannot redirect these names, and clients use them with tunnels.
	hosts = append(hosts, "localhost", "127.0.0.1", "::1")
	return append(hosts, c.HostWhitelist...)
}

func (m *Member) servesTLS() bool {
	c := &m.config
	return slices.ContainsFunc(slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs, c.ListenMetricsURLs, c.ListenConsoleURLs), config.IsSecure)
}
