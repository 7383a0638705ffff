package console

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"sync"
	"time"
)

// responseCache keeps the responses to repeated requests for a moment. Ten pages that show the same
// then cost the member as much as one.
type responseCache struct {
	sync.Mutex
	entries map[cacheKey]*cachedResponse
}

// cacheKey is what a response depends on, besides the state of the cluster.
type cacheKey struct {
	session *session
	users   any // the caller's name, and the snapshot of all users and permissions
	path    string
	body    string
}

// cachedResponse is a response, complete once done is closed.
type cachedResponse struct {
	at     time.Time
	done   chan struct{}
	status int
	header http.Header
	body   bytes.Buffer
}

const (
	cacheTTL              = 3 * time.Second // pages ask every five seconds
	fillTimeout           = 20 * time.Second
	maxCachedRequestBytes = 1 << 10 // of a request body
	maxCacheEntries       = 64      // further ones are not kept
)

// cached serves equal requests of a session with one response.
func (c *Console) cached(serve endpoint) endpoint {
	return func(w http.ResponseWriter, r *http.Request, n *session) (any, error) {
		name, _ := c.user(r, n) // the connections of a session may have different certificates
		return nil, c.cache.serve(w, r, n, [2]any{name, c.config.Server.Access.Users()}, serve)
	}
}

// serve answers a request with the cached response to an equal one of the same session, or else calls handler and
// caches its response. Equal requests that arrive meanwhile wait for that one. users is part of the key, so that a
// change of rights is not answered from the cache.
func (a *responseCache) serve(w http.ResponseWriter, r *http.Request, sess *session, users any, handler endpoint) error {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxCachedRequestBytes+1))
	if err != nil || len(body) > maxCachedRequestBytes {
		return &httpError{http.StatusBadRequest, "The request is too long."}
	}
	key := cacheKey{sess, users, r.URL.Path, string(body)}
	a.Lock()
	maps.DeleteFunc(a.entries, func(_ cacheKey, cached *cachedResponse) bool { return time.Since(cached.at) > cacheTTL })
	cached := a.entries[key]
	first := cached == nil
	if first {
		cached = &cachedResponse{at: time.Now(), done: make(chan struct{}), status: http.StatusOK, header: http.Header{}}
		if len(a.entries) < maxCacheEntries {
			a.entries[key] = cached
		}
	}
	a.Unlock()
	if first {
		func() {
			defer close(cached.done)
			ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), fillTimeout) // others may wait for it
			defer cancel()
			asked := r.Clone(ctx)
			asked.Body = io.NopCloser(bytes.NewReader(body))
			handler.respond(cached, asked, sess)
		}()
	}
	select {
	case <-cached.done:
	case <-r.Context().Done():
		return nil
	}
	maps.Copy(w.Header(), cached.header)
	w.WriteHeader(cached.status)
	_, _ = w.Write(cached.body.Bytes())
	return nil
}

// clear empties the cache after a change.
func (a *responseCache) clear() {
	a.Lock()
	defer a.Unlock()
	clear(a.entries)
}

// Header returns the headers of the answer.
func (k *cachedResponse) Header() http.Header { return k.header }

// WriteHeader keeps the status.
func (k *cachedResponse) WriteHeader(status int) { k.status = status }

// Write keeps a part of the body.
func (k *cachedResponse) Write(b []byte) (int, error) { return k.body.Write(b) }
