package hardware

import (
	"errors"
	"fmt"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

var syncCalls = []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC}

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

// HoldCalls lets these system calls begin only when hold has returned. It applies to the calling goroutine until that
// ends, and to the processes that it starts. A goroutine can call it once. A seccomp filter passes the calls to us.
func HoldCalls(calls []uint32, hold func(Call)) error {
	runtime.LockOSThread() // never unlocked, so no other goroutine gets the filter

	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // the number of the call
	for i, call := range calls {
		toLast := uint8(len(calls) - i)
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jt: toLast})
	}
	filter = append(filter,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return fmt.Errorf("hold system calls, which needs Linux 5.8 and seccomp: %w", errno)
	}
	go answerCalls(fd, hold)
	return nil
}

// answerCalls lets each call go on after hold, until no thread has the filter.
func answerCalls(fd uintptr, hold func(Call)) {
	defer unix.Close(int(fd))
	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || ready[0].Revents&(unix.POLLHUP|unix.POLLNVAL) != 0 {
			return
		} else if ready[0].Revents&unix.POLLIN == 0 {
			continue // a signal has interrupted the kernel's check
		}
		arrived := time.Now()
		var n callNotice
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n)))
		if errno != 0 {
			continue // the caller was interrupted, and calls again
		}
		go func() {
			hold(Call{Thread: n.thread, Args: n.args, Arrived: arrived})
			answer := callAnswer{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			_, _, _ = unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
		}()
	}
}
