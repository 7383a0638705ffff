package kube

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// A change is an event that a cache has received.
type change struct {
	key      string
	value    string // value of a put
	deleted  bool
	revision int64
	previous *mvccpb.KeyValue // nil for a new object
	at       time.Time        // time of arrival
}

// A span has the revisions from after+1 to upTo.
type span struct{ after, upTo int64 }

// A Cache follows one resource: it lists the objects once, and then watches them.
type Cache struct {
	storage *Storage
	// If a value is sent to restart, the current watch ends. The next one continues at the same
	// revision.
	restart chan struct{}

	mu struct {
		sync.Mutex
		rows     map[string]*mvccpb.KeyValue
		revision int64         // rows has all changes up to this revision
		moved    chan struct{} // closed and replaced when revision increases
		nextAsk  time.Time     // earliest time of the next progress request
		changes  []change      // since the first list
		covered  []span        // the revisions that were watched
		lists    int
		watches  int
		progress int // number of progress notifications
	}
}

// NewCache returns a cache of the resource. Run starts it.
func NewCache(s *Storage) *Cache {
	c := &Cache{storage: s, restart: make(chan struct{})}
	c.mu.moved = make(chan struct{})
	s.cache = c
	return c
}

// Run keeps the cache up to date until the context ends, also after lost connections and
// compactions. It returns an error only for a violation. If the cache has been running before, it
// continues at its revision.
func (c *Cache) Run(ctx context.Context) error {
	listed := c.Revision() > 0
	for ctx.Err() == nil {
		var err error
		if !listed {
			err = c.list(ctx)
			listed = err == nil
		} else {
			err = c.watch(ctx)
		}
		if b := (*violation)(nil); errors.As(err, &b) {
			return b
		}
		if errors.Is(err, rpctypes.ErrCompacted) {
			listed = false
			continue
		}
		if err != nil {
			pause(ctx, 20*time.Millisecond)
		}
	}
	return nil
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// list replaces the rows by a new list.
func (c *Cache) list(ctx context.Context) error {
	list, _, err := c.storage.Stream(ctx, 0)
	if err != nil {
		return err
	}
	rows := make(map[string]*mvccpb.KeyValue, len(list.Rows))
	for _, kv := range list.Rows {
		rows[string(kv.Key)] = kv
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if list.Revision < c.mu.revision {
		return violationf("%s was listed at revision %d after %d had been seen", c.storage.prefix, list.Revision, c.mu.revision)
	}
	c.mu.rows = rows
	c.mu.covered = append(c.mu.covered, span{list.Revision, list.Revision})
	c.mu.lists++
	c.move(list.Revision)
	return nil
}

// watch watches the resource since the next revision until the watch ends.
func (c *Cache) watch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(c.Revision() + 1), clientv3.WithProgressNotify()}
	if c.storage.release == Release137 {
		options = append(options, clientv3.WithPrevKV())
	}
	answers := c.storage.client.Watch(clientv3.WithRequireLeader(ctx), c.storage.prefix, options...)
	c.mu.Lock()
	c.mu.watches++
	c.mu.Unlock()
	for {
		select {
		case a, ok := <-answers:
			if !ok {
				return context.Canceled
			}
			if err := a.Err(); err != nil {
				return err
			}
			if err := c.apply(a); err != nil {
				return err
			}
		case <-c.restart:
			cancel()
			// Discard the responses that the client library has already received. The next watch
			// must deliver them again.
			for range answers {
			}
			return nil
		}
	}
}

// apply applies a response and checks K1 and K2.
func (c *Cache) apply(a clientv3.WatchResponse) error {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if a.IsProgressNotify() {
		if a.Header.Revision < c.mu.revision {
			return violationf("%s: progress is told of revision %d after an event of %d", c.storage.prefix, a.Header.Revision, c.mu.revision)
		}
		c.mu.progress++
		c.move(a.Header.Revision)
		return nil
	}
	last := c.mu.revision
	inRevision := map[string]bool{}
	for i, e := range a.Events {
		revision := e.Kv.ModRevision
		if revision <= c.mu.revision {
			return violationf("%s: an event of %q at revision %d comes after everything up to %d was given", c.storage.prefix, e.Kv.Key, revision, c.mu.revision)
		}
		if revision < last {
			return violationf("%s: an event of %q at revision %d comes after one of %d", c.storage.prefix, e.Kv.Key, revision, last)
		}
		if i == 0 || revision > last {
			clear(inRevision)
		}
		if inRevision[string(e.Kv.Key)] {
			return violationf("%s: %q has two events at revision %d", c.storage.prefix, e.Kv.Key, revision)
		}
		inRevision[string(e.Kv.Key)] = true
		last = revision
		row := c.mu.rows[string(e.Kv.Key)]
		if err := fits(row, e, c.storage.release); err != nil {
			return err
		}
		if e.Type == clientv3.EventTypeDelete {
			delete(c.mu.rows, string(e.Kv.Key))
		} else {
			c.mu.rows[string(e.Kv.Key)] = e.Kv
		}
		c.mu.changes = append(c.mu.changes, change{string(e.Kv.Key), string(e.Kv.Value), e.Type == clientv3.EventTypeDelete, revision, row, now})
	}
	if a.Header.Revision < last {
		return violationf("%s: an answer at revision %d has an event of %d", c.storage.prefix, a.Header.Revision, last)
	}
	c.move(last)
	return nil
}

// fits checks that an event is the next one of its key after the known row, so that no event is
// lost, repeated or reordered.
func fits(row *mvccpb.KeyValue, e *clientv3.Event, release Release) error {
	kv := e.Kv
	switch {
	case release == Release138 && e.PrevKv != nil:
		return violationf("an event of %q at %d has a prev_kv that nobody asked for", kv.Key, kv.ModRevision)
	case release == Release138:
		if e.IsCreate() != (row == nil) {
			return violationf("an event of %q at %d does not follow: %v after %v", kv.Key, kv.ModRevision, e, row)
		}
	case !e.IsCreate() && e.PrevKv == nil:
		return violationf("etcd event received with PrevKv=nil (key=%q, modRevision=%d, type=%s)", kv.Key, kv.ModRevision, e.Type)
	case row == nil && e.PrevKv != nil || row != nil && !proto.Equal(row, e.PrevKv):
		return violationf("an event of %q at %d says that before it was %v; it was %v", kv.Key, kv.ModRevision, e.PrevKv, row)
	}
	switch {
	case e.Type == clientv3.EventTypeDelete:
		if kv.Version != 0 || kv.CreateRevision != 0 || len(kv.Value) > 0 {
			return violationf("a deletion tells of %v", kv)
		}
	case e.IsCreate():
		if kv.Version != 1 {
			return violationf("a creation of %q at %d has version %d", kv.Key, kv.ModRevision, kv.Version)
		}
	case kv.Version != row.Version+1 || kv.CreateRevision != row.CreateRevision:
		return violationf("a change of %q at %d does not follow: %v after %v", kv.Key, kv.ModRevision, kv, row)
	}
	return nil
}

// move records that rows has everything up to the revision. c.mu must be held.
func (c *Cache) move(revision int64) {
	c.mu.covered[len(c.mu.covered)-1].upTo = revision
	if revision > c.mu.revision {
		c.mu.revision = revision
		close(c.mu.moved)
		c.mu.moved = make(chan struct{})
	}
}

// Revision returns the revision up to which the cache has everything.
func (c *Cache) Revision() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.revision
}

// Row returns the row of a key, or nil.
func (c *Cache) Row(key string) *mvccpb.KeyValue {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.rows[key]
}

// Rows returns all rows and their revision.
func (c *Cache) Rows() (map[string]*mvccpb.KeyValue, int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.mu.rows), c.mu.revision
}

// Restart ends the current watch, as a client does when it gives up.
func (c *Cache) Restart(ctx context.Context) {
	select {
	case c.restart <- struct{}{}:
	case <-ctx.Done():
	}
}
