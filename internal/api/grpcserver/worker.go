package grpcserver

import "sync/atomic"

// workers is a pool of goroutines that run handlers. A goroutine is reused because its stack has
// already grown to the size that handlers need.
type workers struct {
	idle    chan *Call // unbuffered, so a worker has taken what was sent
	waiting atomic.Int32
}

// run serves c on an idle worker, or on a new goroutine.
func (w *workers) run(c *Call) {
	select {
	case w.idle <- c:
	default:
		go w.work(c)
	}
}

// work serves c and then further calls, until enough workers are idle or the server stops.
func (w *workers) work(c *Call) {
	for open := true; open; w.waiting.Add(-1) {
		c.serve()
		if open = w.waiting.Add(1) <= maxIdleWorkers; open {
			c, open = <-w.idle
		}
	}
}
