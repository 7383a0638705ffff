package node

import (
	"time"

	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
)

// env is what every part of a node gets. It does not change while the node runs.
type env struct {
	self     ident.MemberID
	boot     uint64 // see Config.Boot
	settings *config.Config
	clock    clock.Clock
	logger   *zap.Logger
	events   event.Sink
	metrics  *metrics
	stop     <-chan struct{} // closed when the node stops or has failed; its goroutines must end then
}

// now returns the node's monotonic time.
func (e *env) now() time.Duration { return e.clock.Now() }

// requestTimeout returns how long a command may take: five seconds for the queue and the disk, as
// in etcd, and two elections.
func (e *env) requestTimeout() time.Duration { return 5*time.Second + 2*e.settings.ElectionTimeout }
