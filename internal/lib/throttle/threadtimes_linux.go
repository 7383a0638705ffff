package throttle

import (
	"time"

	"github.com/prometheus/procfs"
)

// threadTimes returns how long the threads of this process have run, and how long they have waited for a processor.
// It omits threads whose times cannot be read, because they have just ended or because the kernel keeps none.
func threadTimes() (running, waiting time.Duration) {
	tasks, err := procfs.NewFS("/proc/self/task")
	if err != nil {
		return 0, 0
	}
	threads, err := tasks.AllProcs()
	if err != nil {
		return 0, 0
	}
	for _, thread := range threads {
		if times, err := thread.Schedstat(); err == nil {
			running += time.Duration(times.RunningNanoseconds)
			waiting += time.Duration(times.WaitingNanoseconds)
		}
	}
	return running, waiting
}
