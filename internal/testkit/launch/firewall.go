package launch

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
)

// firstGroup is the group id of the first member in a shared network. All members have the same IP address there, so
// the firewall marks each packet with the group of its sender.
const firstGroup = 61000

// lastTable numbers the tables of nft. Each outage has its own, so that it can end alone.
var lastTable atomic.Int64

// packetsOf returns nft's condition for the packets that a member sends.
func packetsOf(m *Member) string {
	if m.group != 0 {
		return fmt.Sprint("meta mark ", m.group)
	}
	host, _, _ := net.SplitHostPort(m.Peer) // this package has made all addresses
	return "ip saddr " + host
}

// packetsOn returns the condition for the packets that a member sends on its own connections to another.
func packetsOn(link Link) string {
	sender := packetsOf(link.From)
	if link.From.group != 0 {
		// The packets of a closed socket have no mark, but they still carry what was not acknowledged.
		sender = fmt.Sprintf("meta mark { 0, %d }", link.From.group)
	}
	return sender + " " + packetsTo(link.To.advertisedPeer())
}

func packetsTo(address string) string {
	host, port, _ := net.SplitHostPort(address)
	return "ip daddr " + host + " tcp dport " + port
}

func packetsFrom(address string) string {
	host, port, _ := net.SplitHostPort(address)
	return "ip saddr " + host + " tcp sport " + port
}

// drop drops the packets that meet one of the conditions. They are dropped on arrival, so their sender does not know.
func (c *Cluster) drop(conditions ...string) (*Outage, error) {
	networks := []*Network{c.Network}
	var marks, drops string
	for _, m := range c.Members {
		if m.group != 0 {
			marks += fmt.Sprintf("meta skgid %d meta mark set %[1]d; ", m.group)
		} else {
			networks = append(networks, m.Network)
		}
	}
	if slices.Contains(networks, nil) { // L6
		return nil, errors.New("only a cluster with a network of its own can lose packets")
	}
	for _, condition := range conditions {
		drops += condition + " counter drop; "
	}
	nft := func(command string) (all string, err error) {
		for _, n := range networks {
			out, failure := n.output("nft", command)
			all, err = all+out, errors.Join(err, failure)
		}
		return all, err
	}
	table := fmt.Sprint("table ip outage", lastTable.Add(1))
	_, err := nft(table + " { chain out { type filter hook output priority 0; " + marks + "}; " +
		"chain in { type filter hook input priority 0; " + drops + "}; }")
	if err != nil {
		return nil, err
	}
	return &Outage{
		felt: func() (bool, error) {
			rules, err := nft("list " + table)
			return strings.Count(rules, "counter packets 0 ") < strings.Count(rules, "counter packets "), err
		},
		heal: func() error {
			_, err := nft("delete " + table)
			return err
		},
	}, nil
}
