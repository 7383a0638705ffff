// Package usage measures the CPU time, the memory and the disk space of a process from outside.
package usage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns the CPU time of a process in user and system mode. /proc/PID/stat only has a
// resolution of 10 ms.
func CPUTime(pid int) (time.Duration, error) {
	// See clock_getcpuclockid(3): the id of the clock consists of the inverted process id and the
	// type of the clock.
	const scheduled = 2
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|scheduled), &t); err != nil {
		return 0, fmt.Errorf("processor time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// IdleTime returns the time for which a core has been idle, with a resolution of 10 ms.
func IdleTime(core int) (time.Duration, error) {
	content, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	return parseIdle(content, core)
}

// parseIdle returns the idle time in /proc/stat, including the time of waiting for a disk.
func parseIdle(content []byte, core int) (time.Duration, error) {
	for line := range strings.Lines(string(content)) {
		// The name of the core is followed by user, nice, system, idle, iowait and others, in
		// hundredths of a second.
		fields := strings.Fields(line)
		if len(fields) < 6 || fields[0] != fmt.Sprint("cpu", core) {
			continue
		}
		idle, err := strconv.ParseInt(fields[4], 10, 64)
		waiting, err2 := strconv.ParseInt(fields[5], 10, 64)
		return time.Duration(idle+waiting) * 10 * time.Millisecond, errors.Join(err, err2)
	}
	return 0, fmt.Errorf("no core %d in /proc/stat", core)
}

// ResidentBytes returns VmRSS of a process.
func ResidentBytes(pid int) (int64, error) {
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	return parseStatus(content, "VmRSS:")
}

// parseStatus returns a value in /proc/PID/status that is given in KiB.
func parseStatus(content []byte, name string) (int64, error) {
	for line := range strings.Lines(string(content)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			kib, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 10, 64)
			return kib << 10, err
		}
	}
	return 0, fmt.Errorf("no %s in /proc/PID/status", name)
}

// PeakBytes returns VmHWM of a process, which is its peak memory since ResetPeak.
func PeakBytes(pid int) (int64, error) {
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	return parseStatus(content, "VmHWM:")
}

// ResetPeak resets the peak memory of a process to its current memory.
func ResetPeak(pid int) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0)
}

// A server has settled when it has used less than idleShare of a core for idleFor, or for a tenth
// of the time limit if that is shorter. Its flushes and compactions are then included in the
// measurement.
const (
	idleFor   = time.Second
	idleShare = 0.05
)

// Settle waits until the process has settled, at most for atMost, and returns its CPU time.
func Settle(ctx context.Context, pid int, atMost time.Duration) (time.Duration, error) {
	times, err := SettleAll(ctx, []int{pid}, atMost)
	if err != nil {
		return 0, err
	}
	return times[0], nil
}

// SettleAll waits until all processes together have settled, at most for atMost, and returns the
// CPU time of each.
func SettleAll(ctx context.Context, pids []int, atMost time.Duration) ([]time.Duration, error) {
	deadline := time.Now().Add(atMost)
	look := min(idleFor, atMost/10)
	before, err := cpuTimes(pids)
	for err == nil {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(look):
		}
		var after []time.Duration
		if after, err = cpuTimes(pids); err != nil {
			break
		}
		var taken time.Duration
		for i := range pids {
			taken += after[i] - before[i]
		}
		if float64(taken) < idleShare*float64(look)*float64(len(pids)) || time.Now().After(deadline) {
			return after, nil
		}
		before = after
	}
	return nil, err
}

// Spent returns the CPU time of all processes between two results of cpuTimes.
func Spent(before, after []time.Duration) (sum time.Duration) {
	for i := range after {
		sum += after[i] - before[i]
	}
	return sum
}

func cpuTimes(pids []int) ([]time.Duration, error) {
	times := make([]time.Duration, len(pids))
	for i, pid := range pids {
		var err error
		if times[i], err = CPUTime(pid); err != nil {
			return nil, err
		}
	}
	return times, nil
}
