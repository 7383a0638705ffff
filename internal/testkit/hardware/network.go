package hardware

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

const (
	subnet   = "10.77.0.0/16" // it exists only in the namespaces of hosts
	maxHosts = 250

	virtioHeader = 10 // precedes each packet of a TUN device
	ipHeader     = 20
	tcpHeaders   = 52 // of IP and TCP, with timestamps
)

// Network forwards IP packets between the TUN devices of its hosts, so TCP is the kernel's own. Any two sites have the
// same kind of link. Within a site there is no delay and no limit. Any goroutine may call the methods.
type Network struct {
	link    Link
	running sync.WaitGroup

	mu    sync.Mutex
	hosts map[netip.Addr]*Host
	wires map[[2]int]*wire // by the sites of sender and receiver
	bytes int64
}

// Host is a network namespace. It reaches only itself and the other hosts of its network.
type Host struct {
	ip             netip.Addr
	site           int
	namespace, tun *os.File
}

// NewNetwork returns a network without hosts.
func NewNetwork(link Link) *Network {
	return &Network{link: link, hosts: map[netip.Addr]*Host{}, wires: map[[2]int]*wire{}}
}

// AddHost adds a host at a site. Sites count from 0.
func (n *Network) AddHost(site int) (*Host, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if site < 0 || site >= maxHosts || len(n.hosts) == maxHosts {
		return nil, fmt.Errorf("add a host at site %d: a network has at most %d sites and hosts", site, maxHosts)
	}
	h := &Host{ip: netip.AddrFrom4([4]byte{10, 77, byte(site), byte(len(n.hosts) + 1)}), site: site}
	if err := h.create(); err != nil {
		_ = h.close() // it fails for the files that were not opened
		return nil, fmt.Errorf("add a host: %w", err)
	}
	n.hosts[h.ip] = h
	n.running.Go(func() { n.forward(h) })
	return h, nil
}

// Bytes returns how much has been sent between sites, with the headers of IP and TCP.
func (n *Network) Bytes() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.bytes
}

// Close removes all hosts. The kernel frees a namespace with its last process and socket.
func (n *Network) Close() (err error) {
	n.mu.Lock()
	for _, h := range n.hosts {
		err = errors.Join(err, h.close())
	}
	for _, w := range n.wires {
		close(w.packets) // route finds no receiver from now on, so it sends nothing
	}
	clear(n.hosts)
	clear(n.wires)
	n.mu.Unlock()
	n.running.Wait()
	return err
}

// forward passes a host's IPv4 packets on, until the host is closed.
func (n *Network) forward(from *Host) {
	buffer := make([]byte, 1<<17)
	for {
		size, err := from.tun.Read(buffer)
		if err != nil {
			return
		}
		if size >= virtioHeader+ipHeader && buffer[virtioHeader]>>4 == 4 {
			n.route(from, buffer[:size])
		}
	}
}

func (n *Network) route(from *Host, data []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.hosts[netip.AddrFrom4([4]byte(data[virtioHeader+16:]))]
	if to == nil {
		return
	}
	if to.site == from.site {
		to.receive(data)
		return
	}
	sites := [2]int{from.site, to.site}
	w := n.wires[sites]
	if w == nil {
		w = newWire(n.link)
		n.wires[sites] = w
		n.running.Go(w.deliver)
	}
	if size := bytesOnWire(data); w.send(time.Now(), packet{data: bytes.Clone(data), to: to}, size) {
		n.bytes += size
	}
}

// bytesOnWire counts the headers of all the packets into which a network card would split data.
func bytesOnWire(data []byte) int64 {
	size := int64(len(data) - virtioHeader)
	if segment := int64(binary.NativeEndian.Uint16(data[4:])); segment > 0 {
		size += (size - tcpHeaders - 1) / segment * tcpHeaders
	}
	return size
}

// IP returns the host's address.
func (h *Host) IP() string { return h.ip.String() }

// Dial connects from the host to an IP address and port.
func (h *Host) Dial(ctx context.Context, address string) (conn net.Conn, err error) {
	// For a name, Go would open sockets on other threads, which are not in the namespace.
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("dial %q from a host: %w", address, err)
	}
	err = h.Do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// receive hands a packet to the host. If that fails, the packet is lost, as on any network.
func (h *Host) receive(data []byte) { _, _ = h.tun.Write(data) }

func (h *Host) close() error { return errors.Join(h.tun.Close(), h.namespace.Close()) }
