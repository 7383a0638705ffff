package hardware

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	deviceBytes = 16 << 30 // in memory; only what is written takes any
	fuseFD      = 3
)

// A device is the state of the process that serves one disk's blocks.
type device struct {
	queue   queue
	data    []byte
	waiting []response // sorted by due
}

// serveDevice is the process of a device. It reads changes from its standard input, and ends with its owner (H3).
func serveDevice() error {
	const flags = unix.MAP_PRIVATE | unix.MAP_ANON | unix.MAP_NORESERVE
	data, err := unix.Mmap(-1, 0, deviceBytes, unix.PROT_READ|unix.PROT_WRITE, flags)
	if err != nil {
		return fmt.Errorf("reserve memory: %w", err)
	}
	d := &device{data: data}
	changes, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	next := func() bool {
		var c change
		return changes.Decode(&c) == nil && answers.Encode(d.queue.apply(time.Now(), c)) == nil
	}
	// /dev/fuse cannot be read before the mount. The first change comes after it.
	if !next() {
		return nil
	}
	ended := make(chan error, 2)
	go func() { ended <- d.serve() }()
	go func() {
		for next() {
		}
	}()
	go func() { ended <- awaitOwner() }()
	return <-ended
}

// awaitOwner waits until the disk's owner has closed our standard input, on which it holds a lock. The end of the input
// would come too late: a dying process releases its locks first, but unmounts its disks before it releases its pipes.
func awaitOwner() error {
	for {
		if err := unix.FcntlFlock(0, unix.F_SETLKW, &unix.Flock_t{Type: unix.F_RDLCK}); err != unix.EINTR {
			return os.NewSyscallError("wait for the owner", err)
		}
	}
}

// serve answers each of the kernel's requests when it is due, until nothing uses the device.
func (d *device) serve() error {
	if err := unix.SetNonblock(fuseFD, true); err != nil {
		return err
	}
	request := make([]byte, requestBytes+8192)
	for {
		if d.queue.stalled(time.Now()) {
			time.Sleep(time.Millisecond)
			continue
		}
		for len(d.waiting) > 0 && time.Until(d.waiting[0].due) <= 0 {
			d.waiting[0].send()
			d.waiting = d.waiting[1:]
		}
		switch n, err := unix.Read(fuseFD, request); err {
		case nil:
			if r, wanted := d.answer(request[:n]); wanted {
				i, _ := slices.BinarySearchFunc(d.waiting, r, func(a, b response) int { return a.due.Compare(b.due) })
				d.waiting = slices.Insert(d.waiting, i, r)
			}
		case unix.EAGAIN, unix.EINTR:
			d.wait()
		case unix.ENODEV, unix.ECONNABORTED: // unmounted; the latter if that happens during the read
			return nil
		default:
			return fmt.Errorf("read a request: %w", err)
		}
	}
}

// wait waits until a request arrives or a response is due. A signal may end it early.
func (d *device) wait() {
	var timeout *unix.Timespec
	if len(d.waiting) > 0 {
		timeout = new(unix.NsecToTimespec(int64(max(time.Until(d.waiting[0].due), 0))))
	}
	_, _ = unix.Ppoll([]unix.PollFd{{Fd: fuseFD, Events: unix.POLLIN}}, timeout, nil)
}
