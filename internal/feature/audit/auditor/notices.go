package auditor

import (
	"sync"

	"holdfast/internal/state/changelog"
)

// maxNotices is how many notices a member puts into the log in a second.
const maxNotices = 100

// Limits for the texts of a notice, in bytes.
const (
	maxRequestText = 1 << 10
	maxResultText  = 256
	maxCallerText  = 256
)

// noticeQueue holds refused requests and logins until they are proposed: for a second, or until there is a leader.
type noticeQueue struct {
	mu      sync.Mutex
	waiting changelog.Notices
}

// add queues a notice with its texts shortened. Beyond maxNotices it only counts it.
func (n *noticeQueue) add(one changelog.Notice) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.waiting.List) >= maxNotices {
		n.waiting.Dropped++
		return
	}
	one.Request = one.Request[:min(len(one.Request), maxRequestText)]
	one.Result = one.Result[:min(len(one.Result), maxResultText)]
	for _, s := range []*string{&one.Caller.User, &one.Caller.Certificate, &one.Caller.Address, &one.Caller.Through} {
		*s = (*s)[:min(len(*s), maxCallerText)]
	}
	n.waiting.List = append(n.waiting.List, one)
}

// take returns the notices that wait, if there are any.
func (n *noticeQueue) take() (taken changelog.Notices, any bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	taken, n.waiting = n.waiting, changelog.Notices{}
	return taken, len(taken.List) > 0
}

// requeue puts back notices whose proposal was refused.
func (n *noticeQueue) requeue(failed changelog.Notices) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := append(failed.List, n.waiting.List...)
	dropped := max(len(all)-maxNotices, 0)
	n.waiting.Dropped += failed.Dropped + uint64(dropped)
	n.waiting.List = all[:len(all)-dropped]
}
