package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"

	"go.uber.org/zap"

	"holdfast/internal/api/ports"
	"holdfast/internal/config"
	"holdfast/internal/lib/platform"
)

// sockets opens a member's listeners and its connections to other members, through the replacement network if a test
// has set one. The caller closes them.
type sockets struct {
	config *Config
	env    Environment
	mode   os.FileMode // of Unix sockets; 0 leaves it to the umask
	place  *place
	logger *zap.Logger
}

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

// open listens at urls, and appends the ports to opened. URLs with the same address share one port,
// which serves TLS and plain connections. setting is the flag to name in errors, and chosen records the ports
// that the system picks for port 0.
func (s *sockets) open(opened *[]*port, urls []url.URL, kind ports.Kind, setting string, chosen chosenPorts) error {
	byAddress, whom := map[string]*port{}, "clients"
	if kind == peerKind {
		whom = "other members"
	}
	for _, u := range urls {
		network, address := addressOf(u)
		p := byAddress[network+address]
		if p == nil {
			l, err := s.listenAt(network, address)
			if err != nil && kind != peerKind && u == s.place.optionalURL {
				s.logger.Warn("clients on this machine have to use the listed address, "+
					"because the loopback address cannot be used", zap.Error(err))
				continue
			}
			if err != nil {
				return fmt.Errorf("listen for %s at %s: %w; %s", whom, u.String(), err, listenAdvice(err, setting))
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

// listenAdvice says what to do about an address that cannot be opened. setting is the flag that has the address.
func listenAdvice(err error, setting string) string {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return "another process may be using the address, choose another with " + setting
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return "this machine does not have that address: wait until its network is up, or correct " + setting +
			"; if the machine has a new address, see also --new-addresses"
	case errors.Is(err, fs.ErrPermission):
		return "this user may not open that address, choose another with " + setting
	}
	return "check " + setting
}

func addressOf(u url.URL) (network, address string) {
	if u.Scheme == "unix" || u.Scheme == "unixs" {
		return "unix", u.Host + u.Path
	}
	return "tcp", u.Host
}

// listenAt opens an address, through the replacement network if a test has set one.
func (s *sockets) listenAt(network, address string) (net.Listener, error) {
	if s.env.Listen != nil {
		return s.env.Listen(network, address)
	}
	l, err := listen(network, address, s.config.SocketReusePort)
	hasFile := network == "unix" && !strings.HasPrefix(address, "@") // an abstract socket has none
	if err == nil && hasFile && s.mode != 0 {
		if err := os.Chmod(address, s.mode); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	return l, err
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

// dial connects to another member, from this member's own address if that is
// configured or follows from --peers.
func (s *sockets) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if s.env.Dial != nil {
		return s.env.Dial(ctx, network, address)
	}
	d := net.Dialer{LocalAddr: s.ownAddress(network)}
	if d.LocalAddr == nil && network == "tcp" {
		d.LocalAddr = s.place.sourceAddress(address)
	}
	return d.DialContext(ctx, network, address)
}

// ownAddress returns the source address for connections to other members, if the feature gate SetMemberLocalAddr is
// enabled. It is the first IP address in --initial-advertise-peer-urls. With nil, the system chooses the address.
func (s *sockets) ownAddress(network string) net.Addr {
	if network != "tcp" || !s.config.Enabled(config.SetMemberLocalAddr) {
		return nil
	}
	for _, u := range s.config.InitialAdvertisePeerURLs {
		if ip := net.ParseIP(u.Hostname()); ip != nil && !ip.IsUnspecified() {
			return &net.TCPAddr{IP: ip}
		}
	}
	return nil
}
