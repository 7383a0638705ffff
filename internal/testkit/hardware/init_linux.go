package hardware

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	deviceVariable = "TESTKIT_DEVICE"       // set for the process of a device
	outerVariable  = "TESTKIT_OUTER_MOUNTS" // passes outerMounts across exec
)

var (
	// outerMounts is the descriptor of the mount namespace in which the program began. It never has one of our disks.
	outerMounts int

	// errNoMounts says why the program has no mount namespace of its own, or is nil.
	errNoMounts = errors.New("main or TestMain must call hardware.Init first")
)

// Init must be the first call in main or TestMain of a program that uses NewDisk. It starts the program again, with the
// same process id, in a mount namespace of its own. So the kernel removes the disks when the program ends (H3). If that
// is not permitted, the program goes on, and NewDisk returns ErrUnavailable. In a device's process Init never returns.
func Init() {
	if os.Getenv(deviceVariable) != "" {
		if err := serveDevice(); err != nil {
			fmt.Fprintln(os.Stderr, "the model of a disk has failed:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if fd, err := strconv.Atoi(os.Getenv(outerVariable)); err == nil {
		unix.CloseOnExec(fd)
		outerMounts, errNoMounts = fd, os.Unsetenv(outerVariable)
		return
	}
	errNoMounts = fmt.Errorf("%w: make a mount namespace: %w", ErrUnavailable, onOwnThread(execInOwnMounts))
}

// execInOwnMounts returns only if it fails. A namespace belongs to a thread, and exec makes that thread the process.
func execInOwnMounts() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	outer, err := unix.Open("/proc/thread-self/ns/mnt", unix.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer unix.Close(outer)
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return err
	}
	// This changes only the new namespace: its mounts do not spread to the outer one.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return err
	}
	return unix.Exec(self, os.Args, append(os.Environ(), fmt.Sprint(outerVariable, "=", outer)))
}

// startOutside starts a process in the mount namespace that has no disks.
func startOutside(cmd *exec.Cmd) error {
	return onOwnThread(func() error {
		// A thread can change its mount namespace only if it has a working directory of its own.
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return err
		}
		if err := unix.Setns(outerMounts, unix.CLONE_NEWNS); err != nil {
			return err
		}
		return cmd.Start()
	})
}

// onOwnThread calls f on a thread that ends afterwards, so that no other goroutine gets what f has changed about it.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			// The first thread cannot end, and /proc/self shows its namespaces. While it waits here, f gets another.
			defer runtime.UnlockOSThread()
			done <- onOwnThread(f)
			return
		}
		done <- f()
	}()
	return <-done
}

// run runs a program to its end.
func run(program string, args ...string) error {
	out, err := exec.Command(program, args...).CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("%w: %w (apt install e2fsprogs iproute2)", ErrUnavailable, err)
	}
	if err != nil {
		return fmt.Errorf("%s %v: %w: %s", program, args, err, out)
	}
	return nil
}
