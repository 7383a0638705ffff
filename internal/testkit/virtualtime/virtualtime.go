// Package virtualtime runs tests in the virtual time of testing/synctest. Tests use it in place of synctest.Test.
package virtualtime

import (
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Test is synctest.Test with ProtectRaceDetector.
func Test(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	defer ProtectRaceDetector()()
	synctest.Test(t, test)
}

// ProtectRaceDetector limits a process with the race detector to one processor, until restore is called. In Go 1.26
// all timers of a bubble share one state of the detector, and the process crashes when two of them fire at once
// (go.dev/issue/78156). The detector finds races on one processor too.
func ProtectRaceDetector() (restore func()) {
	if !detectsRaces() {
		return func() {}
	}
	return useOneProcessor()
}

// Active reports whether the calling goroutine runs in virtual time.
func Active() bool {
	// Package synctest has no such function. But only a bubble's clock lacks the monotonic reading, which Round
	// strips and == compares.
	now := time.Now()
	return now == now.Round(0)
}

var detectsRaces = sync.OnceValue(func() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
})

// limited counts the parallel tests that need a single processor.
var limited struct {
	sync.Mutex
	tests      int
	processors int // before the first of them
}

// useOneProcessor sets GOMAXPROCS to 1 until every caller has called restore.
func useOneProcessor() (restore func()) {
	limited.Lock()
	defer limited.Unlock()
	if limited.tests++; limited.tests == 1 {
		limited.processors = runtime.GOMAXPROCS(1)
	}
	return func() {
		limited.Lock()
		defer limited.Unlock()
		if limited.tests--; limited.tests == 0 {
			runtime.GOMAXPROCS(limited.processors)
		}
	}
}
