// Package virtualtime runs tests in the virtual time of testing/synctest. Tests use it in place of synctest.Test.
package virtualtime

import (
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// Test is synctest.Test. With the race detector it runs on one processor. In Go 1.26 all timers of a bubble share one
// state of the detector, and the process crashes when two of them fire at once (go.dev/issue/78156). The detector finds
// races on one processor too.
func Test(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	if detectsRaces() {
		defer useOneProcessor()()
	}
	synctest.Test(t, test)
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
