package child

import (
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// longestSpawn is for how long a process may block all signals while it starts another process or a thread.
const longestSpawn = 500 * time.Millisecond

// isFatal reports whether a signal is known to end the process that has this directory in /proc.
//
// A program that blocks a signal usually waits for it in another way. But the kernel shows only what is blocked at this
// moment, which misleads in two cases: while the process starts another one, and while it is in sigwait.
func isFatal(process fs.FS, sig syscall.Signal) bool {
	for deadline := time.Now().Add(longestSpawn); ; time.Sleep(time.Millisecond) {
		handled, blocked, err := readSignalSets(process)
		switch {
		case err != nil || handled.has(sig):
			return false
		case !blocked.has(sig):
			return !awaitedSignals(process).has(sig)
		case !blocked.has(syscall.SIGSEGV) || time.Now().After(deadline):
			return false // SIGSEGV is blocked only together with all other signals
		}
	}
}

// A signalSet has one bit for each signal.
type signalSet uint64

func (s signalSet) has(sig syscall.Signal) bool { return s&(1<<(sig-1)) != 0 }

// readSignalSets returns the signals that a process catches or ignores, and those that its first thread blocks.
func readSignalSets(process fs.FS) (handled, blocked signalSet, err error) {
	status, err := fs.ReadFile(process, "status")
	if err != nil {
		return 0, 0, err
	}
	sets := map[string]*signalSet{"SigCgt": &handled, "SigIgn": &handled, "SigBlk": &blocked}
	for line := range strings.Lines(string(status)) {
		if name, mask, _ := strings.Cut(line, ":"); sets[name] != nil {
			bits, err := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
			if err != nil {
				return 0, 0, err
			}
			*sets[name] |= signalSet(bits)
		}
	}
	return handled, blocked, nil
}

// awaitedSignals returns the signals for which a process is in sigwait. The kernel unblocks them meanwhile, so only the
// call's first argument names them. The set is empty for a process that we may not inspect, as one of another user.
func awaitedSignals(process fs.FS) signalSet {
	call, err := fs.ReadFile(process, "syscall")
	if err != nil {
		return 0
	}
	var number, address int64
	if _, err := fmt.Sscan(string(call), &number, &address); err != nil || number != unix.SYS_RT_SIGTIMEDWAIT {
		return 0 // a process that is in no call has a word there
	}
	memory, err := process.Open("mem")
	if err != nil {
		return 0
	}
	defer memory.Close()
	var set signalSet
	argument := io.NewSectionReader(memory.(io.ReaderAt), address, int64(binary.Size(set)))
	if binary.Read(argument, binary.NativeEndian, &set) != nil {
		return 0
	}
	return set
}
