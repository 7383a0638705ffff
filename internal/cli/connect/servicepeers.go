package connect

import (
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"

	"holdfast/internal/config"
)

// ServiceListsPeers reports whether this machine's member is known to run with --peers or --peers-file.
func ServiceListsPeers() bool {
	return ServiceSetting("HOLDFAST_PEERS") != "" || ServiceSetting("HOLDFAST_PEERS_FILE") != ""
}

// servicePeers returns the default client endpoints of the members that this machine's member lists. It returns nil if
// this user cannot read the list, or if that is invalid.
func servicePeers() (endpoints []string) {
	list := ServiceSetting("HOLDFAST_PEERS")
	if file, err := os.Open(ServiceSetting("HOLDFAST_PEERS_FILE")); err == nil {
		defer file.Close()
		text, _ := io.ReadAll(io.LimitReader(file, config.MaxPeersFileBytes))
		list = string(text)
	}
	peers, _ := config.ParsePeers(list)
	for _, p := range peers {
		port, _ := strconv.Atoi(p.URL.Port()) // ParsePeers has checked it
		endpoints = append(endpoints, net.JoinHostPort(p.URL.Hostname(), strconv.Itoa(port-1)))
	}
	return endpoints
}

// peersInstead returns the endpoints of servicePeers if nothing listens at the local endpoint, and says so. Otherwise
// it returns nil.
func (g *Globals) peersInstead(local string, stderr io.Writer) []string {
	peers := servicePeers()
	if len(peers) < 2 {
		return nil
	}
	if conn, err := net.DialTimeout("tcp", local, g.dialTimeout); err == nil {
		_ = conn.Close()
		return nil
	}
	fmt.Fprintf(stderr, "This machine's member does not answer at %s, so its peers are asked: %s.\n",
		local, strings.Join(peers, ", "))
	return peers
}
