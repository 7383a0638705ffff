package floor

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/net/http2"
	"golang.org/x/sys/unix"

	"holdfast/bench/load"
	"holdfast/bench/wire"
)

// The floor's connections use epoll and raw system calls, so that Go's scheduler wakes no other thread.

// A frame is a frame of HTTP/2.
type frame struct {
	kind    http2.FrameType
	flags   http2.Flags
	stream  uint32
	content []byte
}

// cutFrame returns the first frame in b, if it is complete, and the bytes after it.
func cutFrame(b []byte) (f frame, rest []byte, ok bool) {
	if len(b) < wire.HeaderBytes {
		return f, b, false
	}
	end := wire.HeaderBytes + int(binary.BigEndian.Uint32(b)>>8)
	if len(b) < end {
		return f, b, false
	}
	stream := binary.BigEndian.Uint32(b[5:])
	return frame{http2.FrameType(b[3]), http2.Flags(b[4]), stream, b[wire.HeaderBytes:end]}, b[end:], true
}

// rawTransfer is read, write or pwrite, without telling Go's scheduler.
func rawTransfer(call uintptr, fd int, b []byte, at int64) (int, error) {
	n, _, errno := unix.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), uintptr(at), 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// A socket is what TLS reads and writes. After the handshake, these are buffers that the poller fills and empties.
type socket struct {
	net.Conn         // used during the handshake, and nil afterwards
	received, unsent []byte
}

func (s *socket) Read(p []byte) (int, error) {
	if s.Conn != nil {
		return s.Conn.Read(p)
	}
	if len(s.received) == 0 {
		return 0, errDrained
	}
	n := copy(p, s.received)
	s.received = s.received[n:]
	return n, nil
}

// errDrained is a temporary error, so TLS keeps a partial record and goes on later.
var errDrained error = unix.EAGAIN

func (s *socket) Write(p []byte) (int, error) {
	if s.Conn != nil {
		return s.Conn.Write(p)
	}
	s.unsent = append(s.unsent, p...)
	return len(p), nil
}

// A floorLink is a connection that carries frames.
type floorLink struct {
	poller  *poller
	fd      int // -1 when it is closed
	socket  socket
	plain   io.ReadWriter // the socket, or TLS over it
	take    func(frame)
	skip    int // number of bytes before the first frame
	in, out []byte
	queued  bool // it is in the poller's pending
}

// send queues a frame until the next flush.
func (l *floorLink) send(f frame) {
	l.out = wire.AppendFrame(l.out, f.kind, f.flags, f.stream, f.content)
	if !l.queued {
		l.queued, l.poller.pending = true, append(l.poller.pending, l)
	}
}

// read reads the socket once, and passes on the complete frames.
func (l *floorLink) read() error {
	n, err := rawTransfer(unix.SYS_READ, l.fd, l.poller.buffer[:], 0)
	if err == nil && n == 0 {
		return io.EOF
	}
	if err != nil && !errors.Is(err, unix.EAGAIN) {
		return err
	}
	for l.socket.received, err = l.poller.buffer[:n], nil; err == nil; {
		l.in = slices.Grow(l.in, wire.FrameBytes)
		n, err = l.plain.Read(l.in[len(l.in):cap(l.in)])
		l.in = l.in[:len(l.in)+n]
	}
	if !errors.Is(err, errDrained) {
		return err
	}
	n = min(l.skip, len(l.in))
	l.skip -= n
	f, rest, ok := cutFrame(l.in[n:])
	for ; ok; f, rest, ok = cutFrame(rest) {
		l.take(f)
	}
	l.in = l.in[:copy(l.in, rest)]
	return nil
}

// write writes the socket once, and reports whether nothing is left.
func (l *floorLink) write() bool {
	_, _ = l.plain.Write(l.out) // it only fails if the connection has ended, which read reports
	l.out = l.out[:0]
	unsent := l.socket.unsent
	n, err := rawTransfer(unix.SYS_WRITE, l.fd, unsent, 0)
	if err != nil && !errors.Is(err, unix.EAGAIN) {
		n = len(unsent)
	}
	l.socket.unsent = unsent[:copy(unsent, unsent[n:])]
	return n == len(unsent)
}

// A poller has all connections of a member.
type poller struct {
	fd      int
	tls     *tls.Config    // or nil
	ready   map[int]func() // what to do when a descriptor can be read
	pending []*floorLink   // links with something to write
	events  [256]unix.EpollEvent
	buffer  [256 << 10]byte
}

// newPoller uses TLS if it gets the files of a certificate and its key.
func newPoller(files []string) (p *poller, err error) {
	p = &poller{ready: map[int]func(){}}
	if len(files) > 0 {
		certificate, err := tls.LoadX509KeyPair(files[0], files[1])
		if err != nil {
			return nil, err
		}
		pool := x509.NewCertPool()
		pool.AddCert(certificate.Leaf)
		p.tls = &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
			ServerName: "127.0.0.1", NextProtos: []string{http2.NextProtoTLS}, DynamicRecordSizingDisabled: true}
	}
	p.fd, err = unix.EpollCreate1(0)
	return p, err
}

// watch duplicates the descriptor of a socket, and calls ready whenever it can be read.
func (p *poller) watch(s syscall.Conn, ready func()) (fd int, err error) {
	raw, err := s.SyscallConn()
	if err != nil {
		return 0, err
	}
	if closed := raw.Control(func(original uintptr) { fd, err = unix.Dup(int(original)) }); closed != nil || err != nil {
		return 0, errors.Join(closed, err)
	}
	p.ready[fd] = ready
	return fd, unix.EpollCtl(p.fd, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
}

// open shakes hands and calls greet, which both block the member. Then it takes the connection away from Go's poller.
func (p *poller) open(conn net.Conn, secure func(net.Conn, *tls.Config) *tls.Conn, greet func(io.ReadWriter) error) (*floorLink, error) {
	defer conn.Close()
	l := &floorLink{poller: p, socket: socket{Conn: conn}}
	l.plain = &l.socket
	if p.tls != nil {
		c := secure(&l.socket, p.tls)
		if err := c.Handshake(); err != nil {
			return nil, err
		}
		l.plain = c
	}
	err := greet(l.plain)
	if err != nil {
		return nil, err
	}
	l.socket.Conn = nil
	l.fd, err = p.watch(conn.(*net.TCPConn), func() {
		if l.read() != nil {
			_ = unix.Close(l.fd)
			l.fd = -1
		}
	})
	return l, err
}

// acceptPeers waits for the followers, and greets each with a byte.
func (p *poller) acceptPeers(address string, followers int) (links []*floorLink, err error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	for range followers {
		conn, err := listener.Accept()
		if err != nil {
			return nil, err
		}
		l, err := p.open(conn, tls.Server, func(c io.ReadWriter) error {
			_, err := c.Write([]byte{0})
			return err
		})
		if err != nil {
			return nil, err
		}
		links = append(links, l)
	}
	return links, nil
}

// dialPeer connects until the leader greets, because a relay also accepts connections before the leader listens.
func (p *poller) dialPeer(address string) ([]*floorLink, error) {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			var l *floorLink
			if l, err = p.open(conn, tls.Client, func(c io.ReadWriter) error {
				_, err := c.Read([]byte{0})
				return err
			}); err == nil {
				return []*floorLink{l}, nil
			}
		}
		if time.Since(began) > load.StartTimeout {
			return nil, fmt.Errorf("connect to the leader: %w", err)
		}
	}
}

// listen passes the connections of clients to accept.
func (p *poller) listen(address string, accept func(*floorLink)) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	_, err = p.watch(listener.(*net.TCPListener), func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		if l, err := p.open(conn, tls.Server, func(io.ReadWriter) error { return nil }); err == nil {
			accept(l)
			p.ready[l.fd]() // TLS may have read more than the handshake
		}
	})
	return err
}

// read waits until something arrives, and reads it. If a socket was full, it waits at most a millisecond.
func (p *poller) read() error {
	timeout := -1
	if len(p.pending) > 0 {
		timeout = 1
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.fd), uintptr(unsafe.Pointer(&p.events)), uintptr(len(p.events)), uintptr(timeout), 0, 0)
	if errno == unix.EINTR {
		return nil
	}
	if errno != 0 {
		return fmt.Errorf("epoll: %w", errno)
	}
	for _, e := range p.events[:n] {
		p.ready[int(e.Fd)]()
	}
	return nil
}

// flush writes the queued frames, with one system call for each link.
func (p *poller) flush() {
	p.pending = slices.DeleteFunc(p.pending, func(l *floorLink) bool {
		l.queued = !l.write()
		return !l.queued
	})
}
