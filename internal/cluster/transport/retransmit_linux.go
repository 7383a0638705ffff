package transport

import (
	"net"

	"golang.org/x/sys/unix"
)

// retransmitSooner shortens TCP's pauses after a lost packet. By default they begin at 200 ms and double, so three
// losses in a row outlast an election timeout. TCP still adds the measured round trip, so slow links are not flooded.
//
// Errors are ignored, because Linux before 6.15 has only the first option, and the connection works without any.
func retransmitSooner(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MIN_US, 20_000)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, 1000)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_DELACK_MAX_US, 10_000)
		})
	}
}
