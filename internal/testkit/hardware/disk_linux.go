package hardware

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// create builds the disk from the device upwards. Close removes what it has built, also after a failure.
func (d *Disk) create() error {
	if errNoMounts != nil {
		return errNoMounts
	}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	image := filepath.Join(d.dir, ".image")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		return err
	}
	err := d.startDevice(image)
	if err == nil {
		// The loop device keeps the file open, so the file needs no name afterwards.
		err = errors.Join(d.attach(image), unix.Unmount(image, unix.MNT_DETACH))
	}
	if err := errors.Join(err, os.Remove(image)); err != nil {
		return err
	}
	// The device is ours as long as d.loop is open, so this formats nothing else.
	err = run("mkfs.ext4", "-q", "-N", "8192", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", d.loop.Name())
	if err != nil {
		return err
	}
	return d.mount()
}

// startDevice starts the process of the device, and mounts its file on image.
func (d *Disk) startDevice(image string) error {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("%w: open /dev/fuse: %w", ErrUnavailable, err)
	}
	fuse := os.NewFile(uintptr(fd), "/dev/fuse")
	defer fuse.Close() // before the first request, so that the end of the device's process fails all requests

	device := exec.Command("/proc/self/exe")
	device.Env = append(os.Environ(), deviceVariable+"=1")
	device.Stderr, device.ExtraFiles = os.Stderr, []*os.File{fuse}
	device.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // after Ctrl-C it still serves the teardown
	answers, err := device.StdoutPipe()
	if err != nil {
		return err
	}
	input, changes, err := os.Pipe()
	if err != nil {
		return err
	}
	device.Stdin = input
	err = startOutside(device)
	input.Close() // later, this would release the lock for which awaitOwner waits
	if err != nil {
		return errors.Join(fmt.Errorf("start the device: %w", err), changes.Close())
	}
	d.device, d.changes, d.answers = device, changes, json.NewDecoder(answers)
	if err := unix.FcntlFlock(changes.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		return fmt.Errorf("lock the device's input: %w", err)
	}

	options := fmt.Sprintf("fd=%d,rootmode=100600,user_id=0,group_id=0", fd)
	return os.NewSyscallError("mount the device", unix.Mount("disk", image, "fuse", 0, options))
}

// attach takes a free loop device. With direct I/O it keeps many requests in flight, and has no second page cache.
func (d *Disk) attach(image string) error {
	if _, err := d.send(change{}); err != nil { // the device begins to serve
		return err
	}
	backing, err := unix.Open(image, unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the device: %w", err)
	}
	defer unix.Close(backing)
	if err := unix.Fstat(backing, new(unix.Stat_t)); err != nil { // the kernel learns the size
		return err
	}
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(backing), Size: blockBytes}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO
	for {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return fmt.Errorf("find a loop device: %w", err)
		}
		if d.loop, err = os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0); err != nil {
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		if err := unix.IoctlLoopConfigure(int(d.loop.Fd()), &config); err != unix.EBUSY {
			return os.NewSyscallError("configure the loop device", err)
		}
		d.loop.Close() // another program was faster
		d.loop = nil
	}
}

// mount turns ext4's own background work off, which the counters would include.
func (d *Disk) mount() error {
	err := unix.Mount(d.loop.Name(), d.dir, "ext4", 0, "noinit_itable,no_prefetch_block_bitmaps")
	d.mounted = err == nil
	return os.NewSyscallError("mount "+d.dir, err)
}

func (d *Disk) detach() error {
	return os.NewSyscallError("unmount "+d.dir, unix.Unmount(d.dir, unix.MNT_DETACH))
}

// Remount empties the disk's page cache, as a reboot does. It fails if a process uses the disk.
func (d *Disk) Remount() error {
	if err := unix.Unmount(d.dir, 0); err != nil {
		return fmt.Errorf("unmount %s: %w", d.dir, err)
	}
	return d.mount()
}

// Sync writes the disk's page cache back.
func (d *Disk) Sync() error {
	dir, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("sync "+d.dir, unix.Syncfs(int(dir.Fd())))
}
