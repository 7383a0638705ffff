package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/internal/testkit/launch"
)

// Cloud disks and networks are slower than a local disk and the loopback interface. The delays here are added outside
// the servers, so they are the same for both systems and need no privileges (B10).

// callNotice and callAnswer are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	callNotice struct {
		id     uint64
		thread uint32
		_      [20]byte
		args   [6]uint64
	}
	callAnswer struct {
		id    uint64
		_     int64
		_     int32
		flags uint32
	}
)

// withSlowSyncs calls f on a thread on which fsync and fdatasync wait for delay before they begin.
func withSlowSyncs(delay time.Duration, f func() error) error {
	if delay == 0 {
		return f()
	}
	return withHeldCalls(syncCalls, func(_ *callNotice, arrived time.Time) { sleepUntil(arrived.Add(delay)) }, f)
}

// withHeldCalls calls f on a thread on which these system calls begin only when hold has returned. Processes that f
// starts inherit that. The thread ends when f returns. A seccomp filter passes the calls to this process.
func withHeldCalls(calls []uint32, hold func(n *callNotice, arrived time.Time), f func() error) error {
	return onOwnThread(func() error {
		filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the number of the call
		for i, call := range calls {
			filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jt: uint8(len(calls) - i)})
		}
		filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return err
		}
		fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
			uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
		if errno != 0 {
			return fmt.Errorf("delay syncs, which needs Linux 5.8 and seccomp: %w", errno)
		}
		go holdCalls(fd, hold)
		return f()
	})
}

// holdCalls lets each call go on after hold, until no thread has the filter.
func holdCalls(fd uintptr, hold func(*callNotice, time.Time)) {
	defer unix.Close(int(fd))
	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || ready[0].Revents&unix.POLLIN == 0 {
			return
		}
		arrived := time.Now()
		var n callNotice
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); errno != 0 {
			continue // the caller was interrupted, and calls again
		}
		go func() {
			hold(&n, arrived)
			answer := callAnswer{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			_, _, _ = unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
		}()
	}
}

// startRelay passes connections on to target, and adds roundTrip to each round trip. The caller closes the listener.
func startRelay(target string, roundTrip time.Duration) (net.Listener, error) {
	address, err := launch.FreeAddress()
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil {
				in.Close()
				continue
			}
			go copyLate(out, in, roundTrip/2)
			go copyLate(in, out, roundTrip/2)
		}
	}()
	return l, nil
}

// copyLate writes what it reads after delay. Meanwhile it reads on, so the delay does not limit the throughput.
func copyLate(to, from net.Conn, delay time.Duration) {
	type piece struct {
		due  time.Time
		data []byte
	}
	pieces := make(chan piece, 256)
	go func() {
		defer to.Close()
		for p := range pieces {
			sleepUntil(p.due)
			if _, err := to.Write(p.data); err != nil {
				from.Close()
			}
		}
	}()
	defer close(pieces)
	for buffer := make([]byte, 256<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		pieces <- piece{time.Now().Add(delay), append([]byte(nil), buffer[:n]...)}
	}
}

// A pinger measures round trips through a relay.
type pinger struct {
	conn net.Conn
	took []time.Duration
}

func newPinger(roundTrip time.Duration) (*pinger, error) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer server.Close()
	relay, err := startRelay(server.Addr().String(), roundTrip)
	if err != nil {
		return nil, err
	}
	defer relay.Close()
	conn, err := net.Dial("tcp", relay.Addr().String())
	if err != nil {
		return nil, err
	}
	far, err := server.Accept()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go func() {
		defer far.Close()
		_, _ = io.Copy(struct{ io.Writer }{far}, struct{ io.Reader }{far}) // hides the methods that would splice
	}()
	return &pinger{conn: conn}, nil
}

func (e *pinger) ping() error {
	began := time.Now()
	if _, err := e.conn.Write(noise[:valueBytes]); err != nil {
		return err
	}
	_, err := io.ReadFull(e.conn, make([]byte, valueBytes))
	e.took = append(e.took, time.Since(began))
	return err
}
