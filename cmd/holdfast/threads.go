package main

import (
	"os"
	"runtime"
	"sync"
)

// fewThreads is the number of processors from which on addThread does nothing.
const fewThreads = 4

// extraThread counts the members of this process that need the additional thread.
var extraThread struct {
	sync.Mutex
	members int
	one     bool // the additional thread exists
}

// addThread lets Go run one thread more than there are processors, if these are few, until the
// caller calls end. It also makes timers exact for that time.
//
// A thread that waits for the disk occupies a processor of the Go runtime until the runtime's monitor takes it away,
// which may take milliseconds. While many tables are written and removed, there are soon as many such threads as
// processors. The additional thread is temporary, because a thread that looks for work in vain takes 4 to 14 % of a
// member's processor time. If GOMAXPROCS is set in the environment, the number is left alone.
func addThread() (end func()) {
	extraThread.Lock()
	defer extraThread.Unlock()
	if n := runtime.GOMAXPROCS(0); !extraThread.one && n > 1 && n < fewThreads && os.Getenv("GOMAXPROCS") == "" {
		extraThread.one = true
		runtime.GOMAXPROCS(n + 1)
	}
	extraThread.members++
	exactTimers(true)
	return func() {
		extraThread.Lock()
		defer extraThread.Unlock()
		if extraThread.members--; extraThread.members == 0 && extraThread.one {
			extraThread.one = false
			runtime.SetDefaultGOMAXPROCS()
		}
		exactTimers(extraThread.members > 0)
	}
}
