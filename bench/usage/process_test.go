package usage

import (
	"os"
	"syscall"
	"testing"
	"time"
)

// TestCPUTime checks that CPUTime returns the CPU time of a process and not the elapsed time.
func TestCPUTime(t *testing.T) {
	times := func() (ours, all time.Duration) {
		all, err := CPUTime(os.Getpid())
		if err != nil {
			t.Fatal(err)
		}
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano()), all
	}
	before, first := times()
	for sum, now := 0, before; now < before+50*time.Millisecond; now, _ = times() {
		sum += sum
	}
	after, last := times()
	if took, want := last-first, after-before; took < want*8/10 || took > want*12/10 {
		t.Errorf("%v, and the process says that it was %v", took, want)
	}
	if _, err := CPUTime(1<<22 + 1); err == nil {
		t.Error("a process that there is not has a time")
	}
}

// TestParseStatus checks the unit of VmRSS.
func TestParseStatus(t *testing.T) {
	got, err := parseStatus([]byte("Name:\tx\nVmHWM:\t  9 kB\nVmRSS:\t    1024 kB\n"), "VmRSS:")
	if err != nil || got != 1<<20 {
		t.Errorf("%d, %v; want 1 MiB", got, err)
	}
	if _, err := parseStatus([]byte("Name:\tx\n"), "VmRSS:"); err == nil {
		t.Error("a status without VmRSS was taken")
	}
}

// TestParseIdle checks that waiting for a disk counts as idle, and that the cores are
// distinguished.
func TestParseIdle(t *testing.T) {
	content := []byte("cpu  9 9 9 900 90 9\ncpu1 9 9 9 500 70 9\ncpu12 9 9 9 300 20 9\n")
	if got, err := parseIdle(content, 1); got != 5700*time.Millisecond || err != nil {
		t.Errorf("core 1 was idle for %v, %v", got, err)
	}
	if _, err := parseIdle(content, 2); err == nil {
		t.Error("a core that is not there was idle")
	}
}
