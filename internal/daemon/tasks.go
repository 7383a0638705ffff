package daemon

import (
	"context"
	"sync"
)

// tasks runs a member's background goroutines. They follow a source, renew certificates, watch revocation lists, keep
// the data directory's key and record changes.
type tasks struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newTasks() *tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, cancel: cancel}
}

// start runs task in a goroutine. The task must return when its context ends.
func (t *tasks) start(task func(context.Context)) {
	t.running.Go(func() { task(t.ctx) })
}

// stop ends all tasks and waits for them.
func (t *tasks) stop() {
	t.cancel()
	t.running.Wait()
}
