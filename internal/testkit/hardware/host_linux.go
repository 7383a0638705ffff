package hardware

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

const tunName = "wan"

// create makes the host's namespace. It has no name, so it ends with its users (H3).
func (h *Host) create() error {
	return onOwnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("%w: make a network namespace: %w", ErrUnavailable, err)
		}
		if h.namespace, err = os.Open("/proc/thread-self/ns/net"); err != nil {
			return err
		}
		if h.tun, err = openTUN(); err != nil {
			return err
		}
		// These commands inherit the new namespace. With cubic, results do not depend on the machine's default.
		return errors.Join(
			run("ip", "link", "set", "lo", "up"),
			run("ip", "address", "add", h.IP()+"/32", "dev", tunName),
			run("ip", "link", "set", tunName, "txqueuelen", "10000", "up"),
			run("ip", "route", "add", subnet, "dev", tunName, "congctl", "cubic"),
		)
	})
}

func openTUN() (*os.File, error) {
	request, err := unix.NewIfreq(tunName)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: open /dev/net/tun: %w", ErrUnavailable, err)
	}
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err == nil {
		err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4) // saves CPU time
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up a TUN device: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), tunName), nil
}

// Do calls f on the host. The sockets and processes that f itself makes stay there.
func (h *Host) Do(f func() error) error {
	done := make(chan error)
	go func() { done <- h.visit(f) }()
	return <-done
}

// visit gives its thread back afterwards, because the end of a thread kills the processes that are tied to it.
func (h *Host) visit(f func() error) error {
	home, err := os.Open("/proc/thread-self/ns/net") // the same for all threads that are not locked
	if err != nil {
		return err
	}
	defer home.Close()
	runtime.LockOSThread()
	if err = enterNetwork(h.namespace); err == nil {
		err = f()
	}
	if enterNetwork(home) == nil {
		runtime.UnlockOSThread()
	}
	return err
}

func enterNetwork(namespace *os.File) error {
	raw, err := namespace.SyscallConn()
	if err != nil {
		return err
	}
	errClosed := raw.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNET) })
	return os.NewSyscallError("enter a network namespace", errors.Join(errClosed, err))
}
