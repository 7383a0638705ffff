package follow

import (
	"context"
	"sync"
)

// callGroup lets callers with the same key share one call. The zero value is ready for use.
type callGroup struct {
	mu sync.Mutex
	// next has a key while its call runs. The value is for the callers that have arrived since, or nil.
	next map[string]*sharedCall
}

type sharedCall struct {
	done chan struct{}
	err  error
}

// do returns the result of a call of ask that has begun after the call of do. All callers with the same
// key must ask the same. ask gets requestTimeout, whatever becomes of its callers.
func (s *callGroup) do(ctx context.Context, key string, ask func(context.Context) error) error {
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
func (s *callGroup) run(key string, ask func(context.Context) error) {
	for {
		s.mu.Lock()
		r := s.next[key]
		if s.next[key] = nil; r == nil {
			delete(s.next, key)
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		r.err = ask(ctx)
		cancel()
		close(r.done)
	}
}

// contextMutex is a mutex for which one waits only until a context ends. It must be made with a capacity of 1.
type contextMutex chan struct{}

func (t contextMutex) lock(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t contextMutex) unlock() { <-t }
