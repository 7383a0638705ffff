package child

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// A changingProcess is a directory in /proc that has other files from some time on.
type changingProcess struct {
	before, after fs.FS
	change        time.Time
}

func (p changingProcess) Open(name string) (fs.File, error) {
	if time.Now().Before(p.change) {
		return p.before.Open(name)
	}
	return p.after.Open(name)
}

// processFiles describes a process with these sets of signals. If it awaits any, it is in sigwait.
func processFiles(blocked, ignored, caught, awaited uint64) fs.FS {
	const status = "Name:\tserver\nSigBlk:\t%016x\nSigIgn:\t%016x\nSigCgt:\t%016x\n"
	const address = 0x40
	call := "running\n"
	if awaited != 0 {
		call = fmt.Sprintf("%d %#x 0x0 0x0 0x8\n", unix.SYS_RT_SIGTIMEDWAIT, address)
	}
	return fstest.MapFS{
		"status":  {Data: fmt.Appendf(nil, status, blocked, ignored, caught)},
		"syscall": {Data: []byte(call)},
		"mem":     {Data: binary.NativeEndian.AppendUint64(make([]byte, address), awaited)},
	}
}

// Whether SIGHUP is a reload or the end of a server does not depend on the moment at which it arrives.
func TestFatalSignal(t *testing.T) {
	const (
		hangup = 1 << (syscall.SIGHUP - 1)
		term   = 1 << (syscall.SIGTERM - 1)
		all    = 0xfffffffe7ffbfeff // as dash has it during vfork
		moment = 100 * time.Millisecond
	)
	plain, blocksAll := processFiles(0, 0, 0, 0), processFiles(all, 0, 0, 0)
	for _, row := range []struct {
		name          string
		before, after fs.FS
		fatal         bool
		takes         time.Duration
	}{
		{name: "does nothing about it", before: plain, fatal: true},
		{name: "catches it", before: processFiles(0, 0, hangup, 0)},
		{name: "ignores it", before: processFiles(0, hangup, 0, 0)},
		{name: "blocks it", before: processFiles(hangup, 0, 0, 0)},
		{name: "awaits it", before: processFiles(0, 0, 0, hangup|term)},
		{name: "awaits another signal", before: processFiles(0, 0, 0, term), fatal: true},
		{name: "has ended", before: fstest.MapFS{}},
		{name: "catches it, and starts a process", before: processFiles(all, 0, hangup, 0)},
		{name: "starts a process", before: blocksAll, after: plain, fatal: true, takes: moment},
		{name: "blocks all for good", before: blocksAll, after: blocksAll, takes: longestSpawn + time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			fatal := isFatal(changingProcess{row.before, row.after, began.Add(moment)}, syscall.SIGHUP)
			if took := time.Since(began); fatal != row.fatal || took != row.takes {
				t.Errorf("for a process that %s, fatal is %v after %s, want %v after %s",
					row.name, fatal, took, row.fatal, row.takes)
			}
		})
	}
}
