package config

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lib/charset"
	"holdfast/internal/lib/lazy"
)

// Limits of the list of --peers and --peers-file.
const (
	MaxPeers          = 64
	MaxPeersFileBytes = 64 << 10
)

// Until the member has found itself in the list, these stand for the default listen URLs, so that the checks of the
// TLS settings see their scheme.
const (
	anyPeerURL   = "https://0.0.0.0:2380"
	anyClientURL = "https://0.0.0.0:2379"
)

// Peer is an item of --peers or --peers-file.
type Peer struct {
	// Name is the name before the equals sign. An item without one is named by its host, and its port unless that is 2380.
	Name  string
	Named bool // the item has an equals sign
	// URL is the member's peer URL. Its scheme is https.
	URL url.URL
	// Observer is set if the item ends in ObserverMark.
	Observer bool
}

// ObserverMark at the end of an item makes the first member at its URL an observer.
const ObserverMark = ":observer"

// ListsPeers reports whether a list decides who is a member: --peers or --peers-file.
func (c *Config) ListsPeers() bool { return len(c.Peers) > 0 || c.PeersFile != "" }

// ParsePeers reads a list of members. Commas or line breaks separate the items, and # begins a comment. An item is a
// host, host:port or a URL, with an optional name= before it and ObserverMark after it. The error is an ErrValue.
func ParsePeers(text string) ([]Peer, error) {
	peers, complaint := decodePeers(text)
	if complaint != "" {
		return nil, valueError("the list %s", complaint)
	}
	return peers, nil
}

func decodePeers(text string) (peers []Peer, complaint string) {
	for line := range strings.Lines(strings.ReplaceAll(string(charset.Decode([]byte(text))), "\r", "\n")) {
		line, _, _ = strings.Cut(line, "#")
		for _, item := range splitList(line) {
			p, complaint := decodePeer(item)
			switch {
			case complaint != "":
				return nil, complaint
			case slices.ContainsFunc(peers, func(o Peer) bool { return o.Name == p.Name || strings.EqualFold(o.URL.Host, p.URL.Host) }):
				return nil, fmt.Sprintf("must have each name and each address once (%q repeats one)", item)
			case len(peers) == MaxPeers:
				return nil, fmt.Sprintf("must have at most %d members", MaxPeers)
			}
			peers = append(peers, p)
		}
	}
	if len(peers) == 0 {
		return nil, "must have at least one member"
	}
	if !slices.ContainsFunc(peers, func(p Peer) bool { return !p.Observer }) {
		return nil, "must have at least one member that is not marked as an observer"
	}
	return peers, ""
}

var hostName = lazy.Regexp(`^[A-Za-z0-9_]([A-Za-z0-9_.-]{0,252})$`)

// decodePeer reads one item of a list of members.
func decodePeer(item string) (p Peer, complaint string) {
	name, address, named := strings.Cut(item, "=")
	if !named {
		address = item
	}
	address, observer := strings.CutSuffix(strings.TrimSpace(address), ObserverMark)
	address = strings.TrimSuffix(strings.TrimPrefix(address, "https://"), "/")
	if strings.Contains(address, "://") {
		return p, fmt.Sprintf("must have only https URLs, because a member is admitted by its certificate (%q is invalid)", item)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]"), "2380"
	}
	ip := net.ParseIP(host)
	validHost := ip != nil && !ip.IsUnspecified() || ip == nil && hostName().MatchString(host)
	n, err := strconv.Atoi(port)
	validPort := err == nil && n >= 2 && n <= 65535 && strconv.Itoa(n) == port
	if !validHost || !validPort {
		return p, fmt.Sprintf("must have items such as 10.0.0.1, host:2380 or name=https://host:2380, at which others reach a member (%q is invalid)", item)
	}
	p = Peer{Name: strings.TrimSpace(name), Named: named, URL: url.URL{Scheme: "https", Host: net.JoinHostPort(host, port)}}
	p.Observer = observer
	if !named {
		if p.Name = host; port != "2380" {
			p.Name = p.URL.Host
		}
	}
	if complaint := checkName(&Config{Name: p.Name}); complaint != "" {
		return p, fmt.Sprintf("has the item %q, whose name %s", item, complaint)
	}
	return p, ""
}

func checkPeers(c *Config) (complaint string) {
	if len(c.Peers) > 0 {
		_, complaint = decodePeers(strings.Join(c.Peers, ","))
	}
	return complaint
}

// CheckPeerList refuses settings that contradict --peers and --peers-file. The error is an ErrValue.
func (c *Config) CheckPeerList() error {
	flag := "--peers"
	if c.PeersFile != "" {
		flag = "--peers-file"
	}
	switch {
	case !c.ListsPeers():
		return nil
	case len(c.Peers) > 0 && c.PeersFile != "":
		return valueError("--peers and --peers-file are both set, but only one of them may be")
	case len(c.InitialCluster) > 0 || c.Discovers():
		return valueError("%s defines the members: leave out --initial-cluster, --discovery-srv and --discovery-endpoints", flag)
	case !c.PeerClientCertificates():
		return valueError("%s admits members by their certificates: set --secret-file, or --peer-cert-file, --peer-key-file and --peer-trusted-ca-file", flag)
	case c.BootstrapWithMajority:
		return valueError("%s bootstraps only with all listed voters: leave out --bootstrap-with-majority", flag)
	case c.MaxLearners == 0:
		return valueError("--max-learners is 0, but with %s every new member begins as a learner", flag)
	}
	return nil
}

// peerListWarnings returns a warning for each setting that has no effect because there is no list.
func (c *Config) peerListWarnings() (warnings []Warning) {
	if c.ListsPeers() {
		return nil
	}
	if c.given("peers") || c.given("peers-file") {
		warnings = append(warnings, "--peers or --peers-file is empty, so the member runs without a list.")
	}
	if s := c.setting("peers-remove-after"); s.format() != s.Default {
		warnings = append(warnings, "--peers-remove-after is ignored without --peers or --peers-file.")
	}
	return warnings
}

// isUnset reports whether a setting has its default, or one of the values others. A program may have changed a field
// without a flag, so the source alone does not tell.
func (c *Config) isUnset(name string, others ...string) bool {
	s := c.setting(name)
	value := s.format()
	return !c.given(name) && (value == "" || value == s.DefaultFor(c.Program) || slices.Contains(others, value))
}

// NameGiven reports whether the member's name was configured.
func (c *Config) NameGiven() bool { return !c.isUnset("name") }

// derivePeerList replaces the default URLs, which are for a member without a list. TakePlace sets the final ones.
func (c *Config) derivePeerList() {
	if c.isUnset("listen-peer-urls") {
		c.ListenPeerURLs, _ = decodeURLs(anyPeerURL)
	}
	if c.isUnset("listen-client-urls") {
		c.ListenClientURLs, _ = decodeURLs(anyClientURL)
	}
	if c.isUnset("advertise-client-urls") {
		c.AdvertiseClientURLs = nil
	}
	if c.isUnset("initial-advertise-peer-urls") {
		c.InitialAdvertisePeerURLs = nil
	}
}

// TakePlace sets the name and the URLs that were not configured, for the member that is the item self of the list. It
// listens at the host listen, and for clients at the port below its peer port. With loopback it also listens for
// clients at 127.0.0.1, and returns that URL, without which it can run. The error is an ErrValue.
func (c *Config) TakePlace(self Peer, listen string, loopback bool) (optional url.URL, err error) {
	at := func(host string, offset int) url.URL {
		port, _ := strconv.Atoi(self.URL.Port())
		return url.URL{Scheme: "https", Host: net.JoinHostPort(host, strconv.Itoa(port+offset))}
	}
	if len(c.InitialAdvertisePeerURLs) == 0 {
		c.InitialAdvertisePeerURLs = []url.URL{self.URL}
	} else if !slices.Contains(c.InitialAdvertisePeerURLs, self.URL) {
		return optional, valueError("--initial-advertise-peer-urls is %s, but the list has this member at %s: leave the flag out",
			FormatURLs(c.InitialAdvertisePeerURLs), self.URL.String())
	}
	if !c.NameGiven() {
		c.Name = self.Name
	}
	if c.isUnset("listen-peer-urls", anyPeerURL) {
		c.ListenPeerURLs = []url.URL{at(listen, 0)}
	}
	if c.isUnset("listen-client-urls", anyClientURL) {
		c.ListenClientURLs = []url.URL{at(listen, -1)}
		if loopback {
			optional = at("127.0.0.1", -1)
			c.ListenClientURLs = append(c.ListenClientURLs, optional)
		}
	}
	if len(c.AdvertiseClientURLs) > 0 {
		return optional, nil
	}
	for _, u := range c.ListenClientURLs {
		if ip := net.ParseIP(u.Hostname()); ip.IsUnspecified() {
			u.Host = net.JoinHostPort(self.URL.Hostname(), u.Port())
		} else if ip.IsLoopback() || u.Hostname() == "localhost" || isSocket(u) {
			continue
		}
		c.AdvertiseClientURLs = append(c.AdvertiseClientURLs, u)
	}
	if len(c.AdvertiseClientURLs) == 0 {
		c.AdvertiseClientURLs = slices.Clone(c.ListenClientURLs)
	}
	return optional, nil
}
