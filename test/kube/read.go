package kube

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// progressInterval is the least time between two progress requests of a cache. It sends them
	// only while a read waits.
	progressInterval = 100 * time.Millisecond
	// readTimeout is much longer than that of apiservers, which list the objects after three
	// seconds, because test machines can be slow.
	readTimeout = 20 * time.Second
)

// Wait waits until the cache has everything up to the revision. Meanwhile, it sends progress
// requests.
func (c *Cache) Wait(ctx context.Context, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	for {
		c.mu.Lock()
		reached, moved := c.mu.revision >= revision, c.mu.moved
		ask := !reached && !time.Now().Before(c.mu.nextAsk)
		if ask {
			c.mu.nextAsk = time.Now().Add(progressInterval)
		}
		nextAsk := c.mu.nextAsk
		c.mu.Unlock()
		if reached {
			return nil
		}
		if ask {
			// This fails if the context has ended or the stream is being reopened. In the latter
			// case, the next request tries again.
			_ = c.storage.client.RequestProgress(clientv3.WithRequireLeader(ctx))
		}
		select {
		case <-moved:
		case <-time.After(time.Until(nextAsk)):
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return violationf("%s: the cache stands at revision %d and does not reach %d, which the store has shown, in %v",
					c.storage.prefix, c.Revision(), revision, readTimeout)
			}
			return ctx.Err()
		}
	}
}

// A listMode is one of the ways to list objects.
type listMode int

const (
	streamed listMode = iota
	inPages
	whole
	ways
)

// ConsistentRead waits until the cache has the revision of the store, and compares it with a list
// at the cache's revision (K3). took is the waiting time. compared is false if that revision has
// been compacted meanwhile.
func (c *Cache) ConsistentRead(ctx context.Context, how listMode) (took time.Duration, compared bool, err error) {
	began := time.Now()
	revision, err := c.storage.CurrentRevision(ctx)
	if err != nil {
		return 0, false, err
	}
	if err := c.Wait(ctx, revision); err != nil {
		return 0, false, err
	}
	took = time.Since(began)
	rows, at := c.Rows()
	var list List
	switch how {
	case streamed:
		list, _, err = c.storage.Stream(ctx, at)
	case inPages:
		list, err = c.storage.Pages(ctx, at, 3)
	default:
		list, err = c.storage.Pages(ctx, at, 1<<40)
	}
	if errors.Is(err, rpctypes.ErrCompacted) {
		return took, false, nil
	}
	if err != nil {
		return took, false, err
	}
	if err := equal(rows, list.Rows); err != nil {
		return took, false, violationf("%s at revision %d: %v", c.storage.prefix, at, err)
	}
	return took, true, nil
}

// equal compares rows with a list, which must be sorted by key.
func equal(rows map[string]*mvccpb.KeyValue, list []*mvccpb.KeyValue) error {
	for i, kv := range list {
		if i > 0 && string(list[i-1].Key) >= string(kv.Key) {
			return fmt.Errorf("%q is listed after %q", kv.Key, list[i-1].Key)
		}
		row := rows[string(kv.Key)]
		if row == nil {
			return fmt.Errorf("the cache lacks %v", kv)
		}
		if !proto.Equal(row, kv) {
			return fmt.Errorf("the cache has %v, the list %v", row, kv)
		}
	}
	if len(list) != len(rows) {
		return fmt.Errorf("the cache has %d rows, the list %d", len(rows), len(list))
	}
	return nil
}
