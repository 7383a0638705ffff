package server

import (
	"context"
	"sync"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// sharedReads lets clients share the result of a large request, for example when all of them list everything after they
// have lost their connections. A request and a revision determine the result. So a client that sends the same request
// while the result is being read or sent gets the same bytes, unless it must see a later revision.
type sharedReads struct {
	mu sync.Mutex
	by map[sharedKey]*sharedRead // the latest read of each request whose result is in use
}

type sharedKey struct {
	store   *mvcc.Store
	request string
}

// sharedRead is a result and the number of its users.
type sharedRead struct {
	in    *sharedReads
	key   sharedKey
	ready chan struct{} // closed when the read has succeeded or failed

	// The lock of in guards the fields below. Until ready is closed, answer belongs to the reader.
	answer   mvcc.Answer
	failed   bool
	holders  int // users that have not called release
	users    int // all users so far
	finished int // users that have called recycle
}

// get returns the result of a Range request at minRevision or later. If another caller has such a result or is reading
// it, both share it; otherwise get calls read. The caller must release the result.
func (s *sharedReads) get(ctx context.Context, store *mvcc.Store, minRevision ident.Revision, request []byte, read func() (mvcc.Answer, error)) (*sharedRead, error) {
	key := sharedKey{store, string(request)}
	s.mu.Lock()
	var old *sharedRead // a result that was too old or failed
	for r := s.by[key]; r != nil && r != old; r = s.by[key] {
		s.mu.Unlock()
		select {
		case <-r.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if r.join(minRevision) {
			return r, nil
		}
		s.mu.Lock()
		old = r
	}
	r := &sharedRead{in: s, key: key, ready: make(chan struct{}), holders: 1, users: 1}
	if s.by == nil {
		s.by = map[sharedKey]*sharedRead{}
	}
	s.by[key] = r
	s.mu.Unlock()
	r.failed = true // holds if read panics
	defer close(r.ready)
	answer, err := read()
	if err != nil {
		r.release()
		return nil, err
	}
	r.answer, r.failed = answer, false
	return r, nil
}

// join adds a user to a shared result and returns true, unless the result is older than minRevision, has failed or was
// released.
func (r *sharedRead) join(minRevision ident.Revision) bool {
	r.in.mu.Lock()
	defer r.in.mu.Unlock()
	if r.failed || r.holders == 0 || r.answer.Revision < minRevision {
		return false
	}
	r.holders++
	r.users++
	return true
}

// release must be called once by each user of a shared Range result, when it no longer needs the memory. The last one
// releases the result.
func (r *sharedRead) release() {
	r.in.mu.Lock()
	r.holders--
	last := r.holders == 0
	if last && r.in.by[r.key] == r {
		delete(r.in.by, r.key)
	}
	r.in.mu.Unlock()
	if last {
		r.answer.Release()
	}
}

// recycle may be called by each user after release, when its transport certainly no longer reads
// the bytes. When all users have called it, the bytes are reused.
func (r *sharedRead) recycle() {
	r.in.mu.Lock()
	r.finished++
	last := r.holders == 0 && r.finished == r.users
	r.in.mu.Unlock()
	if last {
		r.answer.Recycle()
	}
}
