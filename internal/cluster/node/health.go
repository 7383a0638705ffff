package node

import (
	"sync/atomic"

	"holdfast/internal/cluster/health"
)

// monitor holds the member's health.
type monitor struct {
	current atomic.Pointer[publishedHealth]
}

// publishedHealth is a state with the channel that is closed when another state replaces it.
type publishedHealth struct {
	state   health.State
	changed chan struct{}
}

func (m *monitor) init() { m.current.Store(&publishedHealth{changed: make(chan struct{})}) }

// Health returns the member's health, and a channel that is closed when it next changes. It costs one atomic load.
func (n *Node) Health() (state health.State, changed <-chan struct{}) {
	h := n.monitor.current.Load()
	return h.state, h.changed
}
