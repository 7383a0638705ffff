package launch

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"holdfast/internal/testkit/hardware"
)

// A callFilter decides when the syncs of a process begin, and whether they fail. It needs no root.
type callFilter struct {
	syncDelay hardware.Latency
	reads     bool     // it gets pread too
	rules     sync.Map // has a *callRule as key for each fault that lasts
}

// A callRule holds the calls for some files, or lets them fail.
type callRule struct {
	prefixes []string      // of the files' paths
	reads    bool          // it applies to pread too
	hold     time.Duration // each call, at most until healed is closed
	failure  syscall.Errno // or 0
	healed   chan struct{}
	felt     atomic.Bool
}

// A heldCall is a system call that waits for the filter.
type heldCall struct {
	read    bool // otherwise it is a sync
	arrived time.Time
	path    func() string
}

// WithSlowSyncs calls f on a thread on which fsync and fdatasync wait before they begin.
func WithSlowSyncs(delay hardware.Latency, f func() error) error {
	if !isSet(delay) {
		return f()
	}
	done := make(chan error)
	go func() {
		err := (&callFilter{syncDelay: delay}).install(nil)
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// decide returns when the call may begin, or with its failure. ended is closed when the caller no longer exists.
func (f *callFilter) decide(call heldCall, ended <-chan struct{}) syscall.Errno {
	if !call.read {
		hardware.SleepUntil(call.arrived.Add(f.syncDelay.Draw(nil)))
	}
	for key := range f.rules.Range {
		rule := key.(*callRule)
		if !rule.matches(call) {
			continue
		}
		rule.felt.Store(true)
		if rule.failure != 0 {
			return rule.failure
		}
		select {
		case <-time.After(rule.hold):
		case <-rule.healed:
		case <-ended:
		}
	}
	return 0
}

func (r *callRule) matches(call heldCall) bool {
	if call.read && !r.reads {
		return false
	}
	path := call.path() + "/" // so that a folder matches its own prefix
	return slices.ContainsFunc(r.prefixes, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}
