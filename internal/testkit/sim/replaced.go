package sim

import (
	"context"
	"fmt"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/survey"
)

// In a world with Options.Recoveries, a running member learns in the two ways of package daemon that "holdfast recover"
// has replaced its history: from a refused hello, and by asking the listed hosts that are not its members.

// otherClustersInterval is that of package daemon.
const otherClustersInterval = 5 * time.Second

var errReplaced = fmt.Errorf("%w, because a recovery has replaced its history", node.ErrRemoved)

func (l *life) status() survey.Status { return survey.StatusOf(l.handler(), l.host.metAs) }

// askOtherHistory asks a host whose hello has another lineage.
func (l *life) askOtherHistory(h *host) {
	l.work(func(ctx context.Context) {
		rival, _ := survey.AskRival(ctx, peerPages{l: l}, l.status(), []string{h.peerURL()})
		l.stopIfReplaced(rival)
	})
}

// watchForOtherClusters asks the listed hosts that are not members, until the life ends.
func (l *life) watchForOtherClusters(ctx context.Context) {
	for l.sleep(otherClustersInterval) {
		if !l.listens() {
			continue
		}
		list, _ := l.host.readList()
		s := survey.Settings{URLs: []string{l.host.peerURL()}, Peers: list.URLs, Listed: true}
		others, dropped := survey.OtherClusters(ctx, peerPages{l: l}, l.status(), s)
		if len(others) > 0 {
			l.host.w.count("other clusters seen by " + l.host.name)
		}
		if l.stopIfReplaced(others...); dropped && l.listens() {
			l.fail(node.ErrRemoved)
			l.handler().Fail(node.ErrRemoved)
		}
	}
}

// stopIfReplaced stops the member and then records why, if an answer comes from a recovery that has replaced it.
func (l *life) stopIfReplaced(answers ...survey.Answer) {
	if !l.listens() {
		return
	}
	own := l.status()
	by, replaced := own.ReplacedIn(answers)
	if !replaced {
		return
	}
	// A sync takes the world's time, which stands still while a second goroutine waits for the lock.
	if !l.recording.CompareAndSwap(false, true) {
		return
	}
	defer l.recording.Store(false)
	l.host.w.count("members that were replaced while they ran")
	l.fail(errReplaced)
	l.handler().Fail(errReplaced)
	// After an error, the next start learns it from a peer again.
	_ = l.handler().Stores.Locked(func() error { return l.member().Dir().SetReplacedBy(by) })
}
