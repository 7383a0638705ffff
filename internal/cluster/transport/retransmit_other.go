//go:build !linux

package transport

import "net"

// retransmitSooner does nothing, because only Linux has the options.
func retransmitSooner(net.Conn, bool) {}
