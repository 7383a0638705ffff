package child

import (
	"bytes"
	"io/fs"
	"strconv"
	"strings"
	"syscall"
	"time"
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
			return !isInSigwait(process)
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

// isInSigwait reports whether a process waits for signals that it has blocked. The kernel unblocks them meanwhile, and
// does not say which they are. So all count as handled: a reload must not look like the end of a server.
func isInSigwait(process fs.FS) bool {
	function, err := fs.ReadFile(process, "wchan")
	return err == nil && bytes.Contains(function, []byte("sigtimedwait"))
}
