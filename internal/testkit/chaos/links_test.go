package chaos

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// links has the proxies between the members of one fleet. Each member has one address for all
// others. The proxy finds out from the kernel which process, and thus which member, has opened a
// connection.
type links struct {
	t   testing.TB
	pid func(member int) int // 0 if it is not running

	mu      sync.Mutex
	changed *sync.Cond
	cut     map[[2]int]bool // pairs (from, to) whose data is held back
	proxies map[int]*proxy
	conns   map[net.Conn][2]int // with the members (from, to); from is -1 for the side that a member has opened
	closed  bool
	group   sync.WaitGroup
}

func newLinks(t testing.TB, pid func(member int) int) *links {
	l := &links{t: t, pid: pid, cut: map[[2]int]bool{}, proxies: map[int]*proxy{}, conns: map[net.Conn][2]int{}}
	l.changed = sync.NewCond(&l.mu)
	t.Cleanup(l.close)
	return l
}

// open opens a proxy for a member that listens at target, and returns the proxy's address.
func (l *links) open(member int, target string) string {
	p := &proxy{address: servertest.FreeAddress(l.t), target: target}
	l.mu.Lock()
	l.proxies[member] = p
	l.mu.Unlock()
	l.listen(member, p)
	return p.address
}

func (l *links) listen(member int, p *proxy) {
	listener, err := net.Listen("tcp", p.address)
	if err != nil {
		l.t.Fatal(err)
	}
	p.listener = listener
	l.group.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			l.group.Go(func() { l.serve(conn, member, p.target) })
		}
	})
}

func (l *links) serve(conn net.Conn, to int, target string) {
	if !l.keep(conn, -1, to) {
		return
	}
	defer l.drop(conn)
	from := l.who(conn)
	l.wait(from, to) // No connection can be opened over a cut link.
	other, err := net.Dial("tcp", target)
	if err != nil || !l.keep(other, from, to) {
		return
	}
	defer l.drop(other)
	var pumps sync.WaitGroup
	pump := func(dst, src net.Conn, from, to int) {
		defer src.Close()
		defer dst.Close()
		buffer := make([]byte, 64<<10)
		for {
			n, err := src.Read(buffer)
			if n > 0 {
				if !l.wait(from, to) {
					return
				}
				if _, err := dst.Write(buffer[:n]); err != nil {
					return
				}
			}
			if err != nil {
				return
			}
		}
	}
	pumps.Go(func() { pump(other, conn, from, to) })
	pumps.Go(func() { pump(conn, other, to, from) })
	pumps.Wait()
}

func (l *links) keep(conn net.Conn, from, to int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		conn.Close()
		return false
	}
	l.conns[conn] = [2]int{from, to}
	return true
}

func (l *links) drop(conn net.Conn) {
	conn.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
}

// wait blocks while the link is cut. It returns false if the test is over.
func (l *links) wait(from, to int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.cut[[2]int{from, to}] && !l.closed {
		l.changed.Wait()
	}
	return !l.closed
}

// set cuts or heals the link in one direction.
func (l *links) set(from, to int, cut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cut {
		l.cut[[2]int{from, to}] = true
	} else {
		delete(l.cut, [2]int{from, to})
	}
	l.changed.Broadcast()
}

// heal heals all links.
func (l *links) heal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.cut)
	l.changed.Broadcast()
}

func (l *links) close() {
	l.mu.Lock()
	l.closed = true
	for _, p := range l.proxies {
		if p.listener != nil {
			p.listener.Close()
		}
	}
	for conn := range l.conns {
		conn.Close()
	}
	l.changed.Broadcast()
	l.mu.Unlock()
	l.group.Wait()
}

// who returns the member that has opened a connection, or -1.
func (l *links) who(conn net.Conn) int {
	remote, local := conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)
	inode := socketInode(remote.Port, local.Port)
	if inode == "" {
		return -1
	}
	for member := 0; member < maxMembers; member++ {
		if pid := l.pid(member); pid != 0 && holdsSocket(pid, inode) {
			return member
		}
	}
	return -1
}

// socketInode returns the inode of the socket with these ports from the kernel's table.
func socketInode(from, to int) string {
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		file, err := os.Open(table)
		if err != nil {
			continue
		}
		defer file.Close()
		a, b := fmt.Sprintf(":%04X", from), fmt.Sprintf(":%04X", to)
		lines := bufio.NewScanner(file)
		for lines.Scan() {
			fields := strings.Fields(lines.Text())
			if len(fields) > 9 && strings.HasSuffix(fields[1], a) && strings.HasSuffix(fields[2], b) {
				return fields[9]
			}
		}
	}
	return ""
}

func holdsSocket(pid int, inode string) bool {
	files, _ := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/fd/*")
	for _, file := range files {
		if name, err := os.Readlink(file); err == nil && name == "socket:["+inode+"]" {
			return true
		}
	}
	return false
}

// TestLinks checks C1 without a member: this process sends data to itself over a link, which is cut
// in one direction, healed, and cut in the other.
func TestLinks(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	l := newLinks(t, func(member int) int {
		if member == 0 {
			return os.Getpid()
		}
		return 0
	})
	a, err := net.Dial("tcp", l.open(1, server.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	b, err := server.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	send := func(from, to net.Conn, text string) error {
		if _, err := io.WriteString(from, text); err != nil {
			t.Fatal(err)
		}
		return expect(to, text)
	}
	if err := send(a, b, "there"); err != nil {
		t.Fatal(err)
	}
	l.set(0, 1, true)
	if err := send(a, b, "lost"); err == nil {
		t.Fatal("it came over a link that is cut")
	}
	if err := send(b, a, "back"); err != nil {
		t.Fatalf("the other direction is cut, too: %v", err)
	}
	l.heal()
	if err := expect(b, "lost"); err != nil {
		t.Fatal(err)
	}
	l.set(1, 0, true)
	if err := send(b, a, "lost"); err == nil {
		t.Fatal("it came over a link that is cut")
	}
}
