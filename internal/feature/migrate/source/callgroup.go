package source

import (
	"cmp"
	"context"
	"sync"

	"golang.org/x/sync/errgroup"
)

// CallGroup lets callers with the same key share one call. The zero value is ready for use.
type CallGroup struct {
	mu sync.Mutex
	// next has a key while its call runs. The value is for the callers that have arrived since, or nil.
	next map[string]*sharedCall
}

type sharedCall struct {
	done chan struct{}
	err  error
}

// Do returns the result of a call of ask that has begun after the call of Do. All callers with the same
// key must ask the same. ask gets RequestTimeout, whatever becomes of its callers.
func (s *CallGroup) Do(ctx context.Context, key string, ask func(context.Context) error) error {
	s.mu.Lock()
	r, asking := s.next[key]
	if r == nil {
		if s.next == nil {
			s.next = map[string]*sharedCall{}
		}
		r = &sharedCall{done: make(chan struct{})}
		s.next[key] = r
	}
	s.mu.Unlock()
	if !asking {
		go s.run(key, ask)
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run calls ask again and again, once for all callers that have arrived during the previous call, until none waits.
func (s *CallGroup) run(key string, ask func(context.Context) error) {
	for {
		s.mu.Lock()
		r := s.next[key]
		if s.next[key] = nil; r == nil {
			delete(s.next, key)
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), RequestTimeout)
		r.err = ask(ctx)
		cancel()
		close(r.done)
	}
}

// maxConcurrentCalls is how many calls are under way at a time where the API needs one call for each item. A call over a
// network takes much longer than its answer.
const maxConcurrentCalls = 32

// ForEachConcurrently calls ask for the numbers below n, several at a time, until one fails.
func ForEachConcurrently(ctx context.Context, n int, ask func(ctx context.Context, i int) error) error {
	calls, asked := errgroup.WithContext(ctx)
	calls.SetLimit(maxConcurrentCalls)
	for i := 0; i < n && asked.Err() == nil; i++ {
		calls.Go(func() error { return ask(asked, i) })
	}
	err := calls.Wait()
	return cmp.Or(context.Cause(ctx), err)
}
