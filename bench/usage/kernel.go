package usage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A Counter counts one kind of the kernel's events in some processes; see perf_event_open(2). That needs root.
type Counter struct{ threads []*os.File }

// CountSwitches begins to count the context switches of processes.
func CountSwitches(pids []int) (*Counter, error) {
	return count(pids, unix.PERF_TYPE_SOFTWARE, unix.PERF_COUNT_SW_CONTEXT_SWITCHES)
}

// CountSystemCalls begins to count the system calls of processes. Each call becomes a little slower.
func CountSystemCalls(pids []int) (*Counter, error) {
	text, err := os.ReadFile("/sys/kernel/tracing/events/raw_syscalls/sys_enter/id")
	if err != nil {
		return nil, fmt.Errorf("%w; as root, run: mount -t tracefs none /sys/kernel/tracing", err)
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("the id of the tracepoint of system calls: %w", err)
	}
	return count(pids, unix.PERF_TYPE_TRACEPOINT, id)
}

// count opens a counter for each thread. Later threads inherit the counter of the thread that creates them.
func count(pids []int, kind uint32, event uint64) (*Counter, error) {
	attributes := unix.PerfEventAttr{Type: kind, Config: event, Bits: unix.PerfBitInherit}
	attributes.Size = uint32(unsafe.Sizeof(attributes))
	c := new(Counter)
	for _, pid := range pids {
		if err := c.addThreads(pid, &attributes); err != nil {
			c.Close()
			return nil, fmt.Errorf("count the events of process %d: %w", pid, err)
		}
	}
	return c, nil
}

func (c *Counter) addThreads(pid int, attributes *unix.PerfEventAttr) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return err
	}
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		if err != nil {
			return err
		}
		const anyProcessor, noGroup = -1, -1
		fd, err := unix.PerfEventOpen(attributes, id, anyProcessor, noGroup, unix.PERF_FLAG_FD_CLOEXEC)
		if errors.Is(err, unix.ESRCH) {
			continue // the thread has ended
		}
		if err != nil {
			return err
		}
		c.threads = append(c.threads, os.NewFile(uintptr(fd), "the counter of thread "+thread.Name()))
	}
	return nil
}

// Sum returns the number of events so far.
func (c *Counter) Sum() (sum uint64, err error) {
	for _, thread := range c.threads {
		var events uint64
		if err := binary.Read(thread, binary.NativeEndian, &events); err != nil {
			return 0, err
		}
		sum += events
	}
	return sum, nil
}

// Close stops counting.
func (c *Counter) Close() {
	for _, thread := range c.threads {
		_ = thread.Close() // it was only read
	}
}
