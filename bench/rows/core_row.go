package rows

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/bench/load"
	"holdfast/bench/usage"
)

// fullCore is the share of time for which a core must be busy to count as fully used. This includes
// interrupts for the network, which are not part of the server's CPU time.
const fullCore = 0.95

// oneCore measures the rate of puts by many clients, with the server limited to one core and the
// clients to another. The rate is only a limit of the server if its core was fully used.
func oneCore(ctx context.Context, t *trial) (figures []figure, err error) {
	var all unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return nil, err
	}
	var cores []int
	for i := 0; len(cores) < all.Count(); i++ {
		if all.IsSet(i) {
			cores = append(cores, i)
		}
	}
	if len(cores) < 2 {
		return []figure{{metric: "rate", unit: "op/s", open: "the machine has one core"}}, nil
	}
	defer func() {
		if again := keepTo(all); err == nil {
			err = again
		}
	}()
	// The server inherits the affinity of this process, so its Go runtime uses one core.
	if err := keepTo(cpuSetOf(cores[0])); err != nil {
		return nil, err
	}
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	if err := keepTo(cpuSetOf(cores[1])); err != nil {
		return nil, err
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	// With fewer clients, all of them sometimes wait for the disk, and the core is idle.
	l := load.Puts(4000, 2*t.scale.Operations)
	var began time.Time
	var before time.Duration
	l.Connected = func() (err error) {
		began = time.Now()
		before, err = usage.IdleTime(cores[0])
		return err
	}
	o, err := l.Run(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	after, err := usage.IdleTime(cores[0])
	if err != nil {
		return nil, err
	}
	share := 1 - float64(after-before)/float64(time.Since(began)) // both cover the same period
	open := ""
	if share < fullCore {
		open = fmt.Sprintf("the core of %s was full to %.0f %% only", t.system.Name, 100*share)
	}
	return []figure{
		{metric: "rate", unit: "op/s", value: cost{Outcome: o}.rate(), open: open},
		{metric: "core in use", unit: "%", value: 100 * share},
	}, v.Stop(syscall.SIGTERM)
}

func cpuSetOf(core int) (s unix.CPUSet) {
	s.Set(core)
	return s
}

// keepTo limits all threads of this process to the cores. New threads inherit that.
func keepTo(cores unix.CPUSet) error {
	runtime.GOMAXPROCS(cores.Count())
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	for _, t := range threads {
		id, err := strconv.Atoi(t.Name())
		if err != nil {
			return err
		}
		// a thread may have ended meanwhile
		if err := unix.SchedSetaffinity(id, &cores); err != nil && err != unix.ESRCH {
			return fmt.Errorf("hold a thread to its core: %w", err)
		}
	}
	return nil
}
