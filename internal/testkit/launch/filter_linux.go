package launch

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// callNotice and callAnswer are the kernel's seccomp_notif and seccomp_notif_resp.
type (
	callNotice struct {
		id     uint64
		thread uint32
		_      uint32
		number uint32
		_      [12]byte
		args   [6]uint64
	}
	callAnswer struct {
		id    uint64
		_     int64
		errno int32 // negative
		flags uint32
	}
)

// install makes the kernel pass the calls of this thread, and of the processes that it starts, to the filter. That
// cannot be undone, so the thread ends with the calling goroutine.
func (f *callFilter) install(ended <-chan struct{}) error {
	runtime.LockOSThread()
	calls := []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC}
	if f.reads {
		calls = append(calls, unix.SYS_PREAD64)
	}
	code := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the number of the call
	for i, call := range calls {
		toLast := uint8(len(calls) - i)
		code = append(code, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jt: toLast})
	}
	code = append(code,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})))
	if errno != 0 {
		return fmt.Errorf("%w: to delay syncs needs Linux 5.8 and seccomp: %w", ErrUnavailable, errno)
	}
	go f.serve(int(fd), ended)
	return nil
}

// serve answers calls until no thread has the filter.
func (f *callFilter) serve(fd int, ended <-chan struct{}) {
	var answers sync.WaitGroup
	defer unix.Close(fd)
	defer answers.Wait() // a late answer must not go to another file with the same descriptor
	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(ready, -1)
		if err != nil && !errors.Is(err, unix.EINTR) || ready[0].Revents&unix.POLLHUP != 0 {
			return
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			continue // a signal has interrupted the poll, which the kernel may also report as POLLERR
		}
		arrived := time.Now()
		var n callNotice
		if ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) != 0 {
			continue // the caller was interrupted, and calls again
		}
		answers.Go(func() {
			errno := f.decide(heldCall{read: n.number == unix.SYS_PREAD64, arrived: arrived, path: n.path}, ended)
			answer := callAnswer{id: n.id, errno: -int32(errno)}
			if errno == 0 {
				answer.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
			}
			// Any other error means that the caller no longer waits.
			for ioctl(fd, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&answer)) == unix.EINTR {
				continue
			}
		})
	}
}

// path returns the file of the call, or "" if the caller has ended.
func (n *callNotice) path() string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", n.thread, n.args[0]))
	return path
}

func ioctl(fd int, request uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument))
	return errno
}
