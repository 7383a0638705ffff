package kubeload

import (
	"bytes"
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/bench/wire"
)

const (
	// progressInterval is the least time between two progress requests of a cache.
	progressInterval = 100 * time.Millisecond
	// cacheTimeout is how long an apiserver waits for a cache before it reads from the store.
	cacheTimeout = 3 * time.Second
)

// A watchCache has the revision that a watch has reached. It is safe for concurrent use.
type watchCache struct {
	requestProgress func()

	mu struct {
		sync.Mutex
		revision int64
		moved    chan struct{} // closed when revision grows; nil if nobody waits
		nextAsk  time.Time     // earliest time of the next progress request
	}
}

// move records that the watch has delivered everything up to a revision.
func (c *watchCache) move(revision int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if revision <= c.mu.revision {
		return
	}
	c.mu.revision = revision
	if c.mu.moved != nil {
		close(c.mu.moved)
		c.mu.moved = nil
	}
}

// ask sends a progress request, unless the last one is too recent. It returns when the next one may be sent.
func (c *watchCache) ask() time.Time {
	now := time.Now()
	c.mu.Lock()
	due := !now.Before(c.mu.nextAsk)
	if due {
		c.mu.nextAsk = now.Add(progressInterval)
	}
	next := c.mu.nextAsk
	c.mu.Unlock()
	if due {
		c.requestProgress()
	}
	return next
}

// behind returns nil if the cache has a revision, and otherwise a channel that is closed when the cache moves.
func (c *watchCache) behind(revision int64) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.revision >= revision {
		return nil
	}
	if c.mu.moved == nil {
		c.mu.moved = make(chan struct{})
	}
	return c.mu.moved
}

// reach waits until the cache has a revision, and asks for progress meanwhile. It gives up after cacheTimeout.
func (c *watchCache) reach(ctx context.Context, revision int64) bool {
	ctx, cancel := context.WithTimeout(ctx, cacheTimeout)
	defer cancel()
	for moved := c.behind(revision); moved != nil; moved = c.behind(revision) {
		select {
		case <-moved:
		case <-time.After(time.Until(c.ask())):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// eventRevision returns the revision in the first bytes of an event, or 0.
func eventRevision(start []byte) (revision int64) {
	kv := bytes.TrimPrefix(start, []byte(wire.Deletion))
	for range 2 { // the tag and the length
		_, n := protowire.ConsumeVarint(kv)
		if n < 0 {
			return 0
		}
		kv = kv[n:]
	}
	_ = wire.Fields(kv, func(number protowire.Number, value uint64, _ []byte) { // it fails where the bytes end
		if number == wire.KVModRevision {
			revision = int64(value)
		}
	})
	return revision
}
