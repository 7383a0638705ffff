package transport

import (
	"context"
	"maps"
	"sync"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
)

// notifier tells the handler about dropped messages and lost connections. It has its own goroutine,
// because the handler may wait for the goroutines that call Send.
type notifier struct {
	wake chan struct{}

	mu struct {
		sync.Mutex
		unsent      []Message
		unreachable map[ident.MemberID]struct{}
	}
}

// unreachableInterval is the shortest time between two calls of Unreachable for a peer.
const unreachableInterval = 100 * time.Millisecond

func newNotifier() *notifier {
	n := &notifier{wake: make(chan struct{}, 1)}
	n.mu.unreachable = map[ident.MemberID]struct{}{}
	return n
}

// dropped records messages that no connection has taken completely.
func (n *notifier) dropped(ms ...Message) {
	n.mu.Lock()
	for _, m := range ms {
		switch m.Kind {
		case KindForward:
			n.mu.unsent = append(n.mu.unsent, m)
		case KindRaft:
			n.mu.unreachable[m.To] = struct{}{}
		}
	}
	n.mu.Unlock()
	wakeup.Signal(n.wake)
}

// lost records that a peer is unreachable, or was.
func (n *notifier) lost(id ident.MemberID) {
	n.mu.Lock()
	n.mu.unreachable[id] = struct{}{}
	n.mu.Unlock()
	wakeup.Signal(n.wake)
}

// run tells the handler about unsent messages and unreachable peers until ctx
// ends. It reports each peer at most once in unreachableInterval.
func (n *notifier) run(ctx context.Context, h Handler) {
	last := map[ident.MemberID]time.Time{}
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
		case <-timer.C:
		}
		now := time.Now()
		wait := time.Hour
		var due []ident.MemberID
		n.mu.Lock()
		unsent := n.mu.unsent
		n.mu.unsent = nil
		for id := range n.mu.unreachable {
			if left := unreachableInterval - now.Sub(last[id]); left > 0 {
				wait = min(wait, left)
				continue
			}
			delete(n.mu.unreachable, id)
			due = append(due, id)
		}
		n.mu.Unlock()
		maps.DeleteFunc(last, func(_ ident.MemberID, at time.Time) bool { return now.Sub(at) > time.Minute })
		if len(unsent) > 0 {
			h.Unsent(unsent)
		}
		for _, id := range due {
			last[id] = now
			h.Unreachable(id)
		}
		timer.Reset(wait)
	}
}
