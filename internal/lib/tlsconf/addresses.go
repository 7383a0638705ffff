package tlsconf

import (
	"fmt"
	"net"
)

// OwnAddresses returns the IP addresses of this machine, without loopback addresses. A sandbox may
// forbid listing them. The error then says how to allow it.
func OwnAddresses() (ips []string, err error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("the addresses of this machine cannot be listed, as the system allows no netlink sockets "+
			"(a systemd unit needs AF_NETLINK in RestrictAddressFamilies=, a container a seccomp profile that allows them): %w", err)
	}
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && !n.IP.IsLoopback() {
			ips = append(ips, n.IP.String())
		}
	}
	return ips, nil
}
