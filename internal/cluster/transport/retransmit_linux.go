package transport

import (
	"net"

	"golang.org/x/sys/unix"
)

// retransmitSooner shortens TCP's pauses after a lost packet. By default they begin at 200 ms and double, so three
// losses in a row outlast an election timeout. TCP still adds the measured round trip, so slow links are not flooded.
//
// TCP also shrinks its congestion window when it has been idle for the first pause (RFC 5681, section 4.1), and a large
// write then takes several round trips. So a connection for largeWrites keeps that pause if its link is long. It must
// choose now, because Linux does not lengthen the pause again.
//
// Errors are ignored, because Linux before 6.15 has only the first option, and the connection works without any.
func retransmitSooner(conn net.Conn, largeWrites bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
			if !largeWrites || !isLongLink(int(fd)) {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MIN_US, 20_000)
			}
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, 1000)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_DELACK_MAX_US, 10_000)
		})
	}
}

// isLongLink reports whether the handshake of a connection has taken 20 ms, which no link within a region does.
func isLongLink(fd int) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Rtt >= 20_000
}
