package launch

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"

	"holdfast/internal/testkit/hardware"
)

// Hardware says what the members run on. The zero value is the machine's own disk and loopback interface.
type Hardware struct {
	// Disk names a model of package hardware, of which each member gets one. It needs root, and a call of hardware.Init
	// at the start of the program. To save time, the disks of a new cluster are fast until Cluster.Start returns.
	Disk string
	// Links names the model of the links between the members' sites. The clients are at the site of m0. It needs root.
	Links string

	// Sync is added to each sync, and RoundTrip to each round trip between members. Neither needs root.
	Sync, RoundTrip hardware.Latency

	Relayed  bool // members connect through relays even without RoundTrip, so that cuts need no root
	Isolated bool // the cluster has a network of its own even if no fault needs one
}

func isSet(l hardware.Latency) bool { return l != hardware.Latency{} }

// Device returns the member's disk, or nil without Hardware.Disk.
func (m *Member) Device() *hardware.Disk { return m.device }

// Sites returns the network between the members, or nil without Hardware.Links.
func (c *Cluster) Sites() *hardware.Network { return c.sites }

// buildNetwork makes what the members share.
func (c *Cluster) buildNetwork() error {
	h, tls := c.config.Hardware, c.config.TLS
	relayed := h.Relayed || isSet(h.RoundTrip)
	firewall := c.needs&needsFirewall != 0 || c.needs&needsCuts != 0 && !relayed
	loopbackPeers := tls != nil && tls.Mutual && tls.CertFile != ""
	if _, err := exec.LookPath("nft"); err != nil && firewall {
		return fmt.Errorf("%w: to drop packets needs root and nft: apt install nftables", ErrUnavailable)
	}
	var network *hardware.Network
	switch {
	case h.Links != "" && (relayed || loopbackPeers):
		return errors.New("named links work neither with relays nor with one certificate for all peers")
	case h.Links != "":
		link, err := hardware.LinkNamed(h.Links)
		if err != nil {
			return err
		}
		c.sites = hardware.NewNetwork(link)
		network = c.sites
	case h.Isolated || firewall:
		network = hardware.NewNetwork(hardware.Link{}) // all use the loopback interface of one host
	}
	if network != nil {
		c.onClose(network.Close)
		host, err := network.AddHost(0)
		if err != nil {
			return markUnavailable(err)
		}
		c.Network = &Network{host}
	}
	if relayed {
		c.relays = newRelayGroup(c.Network, h.RoundTrip)
	}
	return nil
}

// connect puts a new member into the network.
func (c *Cluster) connect(m *Member, number int) (err error) {
	switch {
	case c.sites != nil:
		host, err := c.sites.AddHost(m.site)
		if err != nil {
			return err
		}
		m.Network = &Network{host}
		m.Client, m.Peer = net.JoinHostPort(host.IP(), "2379"), net.JoinHostPort(host.IP(), "2380")
	case c.Network != nil:
		m.Network, m.group = c.Network, firstGroup+uint32(number)
	}
	if c.relays != nil {
		if m.relay, err = c.relays.add(m.Peer, m); err != nil {
			return err
		}
		c.onClose(m.relay.Close)
	}
	return nil
}

// giveDisk gives a new member an empty directory on its hardware.
func (c *Cluster) giveDisk(m *Member, number int) error {
	h := c.config.Hardware
	if isSet(h.Sync) || c.needs&needsSyncs != 0 {
		m.filter = &callFilter{syncDelay: h.Sync, reads: c.needs&needsReads != 0}
	}
	if err := os.RemoveAll(m.Dir); err != nil {
		return err
	}
	switch {
	case h.Disk != "":
		model, err := hardware.DiskNamed(h.Disk)
		if err != nil {
			return err
		}
		if number < c.config.Size {
			model = hardware.DiskModel{} // until slowDownDisks
		}
		if m.device, err = hardware.NewDisk(m.Dir, model); err != nil {
			return markUnavailable(err)
		}
		c.onClose(m.device.Close)
		return errors.Join(emptyDir(m.Dir), os.Chmod(m.Dir, 0o700)) // without lost+found
	case c.needs&needsOwnDisk != 0:
		return c.mountSmallDisk(m.Dir)
	}
	return nil
}

// slowDownDisks gives the disks their model.
func (c *Cluster) slowDownDisks() error {
	if c.config.Hardware.Disk == "" {
		return nil
	}
	model, err := hardware.DiskNamed(c.config.Hardware.Disk)
	for _, m := range c.Members {
		err = errors.Join(err, m.device.Become(model))
	}
	return err
}

func markUnavailable(err error) error {
	if errors.Is(err, hardware.ErrUnavailable) {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}
