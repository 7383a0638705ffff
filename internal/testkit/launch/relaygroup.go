package launch

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/internal/testkit/hardware"
)

// A relayGroup is what the relays of one cluster share.
type relayGroup struct {
	network   *Network
	roundTrip hardware.Latency
	conns     sync.Map // has the Link of each connection to a target

	mu      sync.Mutex
	healed  sync.Cond
	members []*Member
	hosts   map[string]*Member // those with an IP address of their own
	cuts    []*relayCut
}

// A relayCut holds back the data of some links. Their connections stay open, but nothing arrives.
type relayCut struct {
	links []Link
	felt  bool
}

func newRelayGroup(network *Network, roundTrip hardware.Latency) *relayGroup {
	g := &relayGroup{network: network, roundTrip: roundTrip, hosts: map[string]*Member{}}
	g.healed.L = &g.mu
	return g
}

// add returns a relay that does not listen yet.
func (g *relayGroup) add(target string, m *Member) (*Relay, error) {
	address, err := FreeAddress()
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	r := &Relay{Address: address, claimed: address, network: g.network, target: target, member: m, group: g}
	if m != nil {
		g.members = append(g.members, m)
	}
	if m != nil && m.listed {
		// Such a member connects from its address in the list, which tells opener who it is.
		host := fmt.Sprint("127.0.1.", len(g.members))
		_, port, _ := net.SplitHostPort(address)
		r.Address, g.hosts[host] = net.JoinHostPort(host, port), m
	}
	return r, nil
}

// delay returns the time that the next data takes on a link.
func (g *relayGroup) delay(link Link) time.Duration {
	if link.From != nil && link.To != nil && link.From.site == link.To.site {
		return 0
	}
	return g.roundTrip.Draw(nil) / 2
}

func (g *relayGroup) cut(links []Link) *Outage {
	cut := &relayCut{links: links}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cuts = append(g.cuts, cut)
	return &Outage{
		felt: func() (bool, error) {
			g.mu.Lock()
			defer g.mu.Unlock()
			return cut.felt, nil
		},
		heal: func() error {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.cuts = slices.DeleteFunc(g.cuts, func(other *relayCut) bool { return other == cut })
			g.healed.Broadcast()
			return nil
		},
	}
}

func (g *relayGroup) waitWhileCut(link Link) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for {
		at := slices.IndexFunc(g.cuts, func(cut *relayCut) bool { return slices.Contains(cut.links, link) })
		if at < 0 {
			return
		}
		g.cuts[at].felt = true
		g.healed.Wait()
	}
}

// opener returns the member that has opened an accepted connection, or nil. A member has one address for all others,
// so only the kernel knows that, unless the member has its own IP address. Asking the kernel takes much longer.
func (g *relayGroup) opener(conn net.Conn) *Member {
	g.mu.Lock()
	members := g.members // they are only appended to
	known := g.hosts[conn.RemoteAddr().(*net.TCPAddr).IP.String()]
	g.mu.Unlock()
	if known != nil || len(members) == 0 {
		return known
	}
	socket := g.socketName(conn.RemoteAddr().(*net.TCPAddr).Port, conn.LocalAddr().(*net.TCPAddr).Port)
	for _, m := range members {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", m.Pid())) // the pattern is valid
		for _, file := range files {
			if name, err := os.Readlink(file); err == nil && name == socket {
				return m
			}
		}
	}
	return nil
}

// socketName returns the name in /proc/PID/fd of the socket with these ports, or "".
func (g *relayGroup) socketName(from, to int) string {
	var table []byte
	_ = g.network.Do(func() (err error) { // without the table, no socket is found
		// Another goroutine could take this thread into another network, or end it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		table, err = os.ReadFile("/proc/thread-self/net/tcp")
		return err
	})
	local, remote := fmt.Sprintf(":%04X", from), fmt.Sprintf(":%04X", to)
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) > 9 && strings.HasSuffix(fields[1], local) && strings.HasSuffix(fields[2], remote) {
			return "socket:[" + fields[9] + "]"
		}
	}
	return ""
}
