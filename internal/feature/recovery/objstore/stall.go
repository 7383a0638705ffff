package objstore

import (
	"context"
	"errors"
	"time"
)

// A request may take any time while it makes progress. Written bytes wait in the buffers of the kernel or of a proxy,
// where their progress cannot be seen. They get the time that they need at minRate.
const (
	stallTimeout = 30 * time.Second
	maxBuffered  = 4 << 20
	minRate      = 32 << 10 // bytes a second
)

// slowListTimeout replaces stallTimeout until a store begins to answer a request of WithSlowLists.
const slowListTimeout = 15 * time.Minute

type slowListsKey struct{}

// WithSlowLists returns a context for lists of folders from which many objects were removed. A bucket with versioning
// sends nothing while it steps over their delete markers. Other lists must notice soon that a store has stopped.
func WithSlowLists(ctx context.Context) context.Context {
	return context.WithValue(ctx, slowListsKey{}, true)
}

var errStalled = errors.New("the request has made no progress in time")

// watchdog cancels a request that makes no progress (U6).
type watchdog struct {
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

// watch returns a context that ends with the cause errStalled unless progress is reported in time. The caller calls stop.
func watch(ctx context.Context) (context.Context, watchdog) {
	timeout := stallTimeout
	if ctx.Value(slowListsKey{}) != nil {
		timeout = slowListTimeout
	}
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, watchdog{time.AfterFunc(timeout, func() { cancel(errStalled) }), cancel}
}

// progress starts the timeout again. buffered is how many bytes may have to travel before the next progress shows.
func (w watchdog) progress(buffered int) {
	w.timer.Reset(stallTimeout + time.Duration(min(buffered, maxBuffered)/minRate)*time.Second)
}

func (w watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}
