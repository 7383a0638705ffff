package kube

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
)

// open starts a server and returns the storage of one resource.
func open(t *testing.T) (context.Context, *Storage) {
	t.Helper()
	s := startServer(t)
	client, err := dial(s.endpoint)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx, &Storage{client: client, prefix: "/registry/pods/", ledger: &Ledger{}}
}

// fill creates objects and returns the revision of the last one.
func fill(t *testing.T, ctx context.Context, s *Storage, n int) int64 {
	t.Helper()
	for i := range n {
		if err := s.Create(ctx, fmt.Sprintf("%s%03d", s.prefix, i), fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	revision, err := s.CurrentRevision(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return revision
}

// TestGates checks that apiservers would use all features of the server: its version is accepted,
// it supports RangeStream, and it has a size and a health key.
func TestGates(t *testing.T) {
	t.Parallel()
	ctx, s := open(t)
	fill(t, ctx, s, 30)
	status, err := s.client.Status(ctx, s.client.Endpoints()[0])
	if err != nil {
		t.Fatal(err)
	}
	if v, err := parseVersion(status.Version); err != nil || !supportsProgress(v) {
		t.Errorf("version %q: %v", status.Version, err)
	}
	if status.DbSize <= 0 {
		t.Errorf("the size is %d", status.DbSize)
	}
	if list, streamed, err := s.Stream(ctx, 0); err != nil || !streamed || len(list.Rows) != 30 {
		t.Errorf("a streamed list: %d rows, streamed %v, %v", len(list.Rows), streamed, err)
	}
	if resp, err := s.client.Kubernetes.Get(ctx, "/registry/health", kubernetes.GetOptions{}); err != nil || resp.KV != nil {
		t.Errorf("the health key: %v, %v", resp, err)
	}
	if n, err := s.client.Kubernetes.Count(ctx, s.prefix, kubernetes.CountOptions{}); err != nil || n != 30 {
		t.Errorf("the count is %d, %v", n, err)
	}
	if resp, err := s.client.KV.Get(ctx, s.prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly()); err != nil || len(resp.Kvs) != 30 || resp.Kvs[0].Value != nil {
		t.Errorf("keys only: %v, %v", resp, err)
	}
}

// TestPagesOfThePast checks K3 for a list in pages while the objects change. The count of each page
// must include everything after its start.
func TestPagesOfThePast(t *testing.T) {
	t.Parallel()
	ctx, s := open(t)
	revision := fill(t, ctx, s, 25)
	page, err := s.client.Kubernetes.List(ctx, s.prefix, kubernetes.ListOptions{Limit: 10})
	if err != nil || len(page.Kvs) != 10 || page.Count != 25 || page.Revision != revision {
		t.Fatalf("the first page: %d of %d at %d, %v", len(page.Kvs), page.Count, page.Revision, err)
	}
	if _, err := s.client.Delete(ctx, s.prefix, clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	for _, want := range []struct{ first, rows, count int }{{10, 10, 15}, {20, 5, 5}} {
		after := string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		if page, err = s.client.Kubernetes.List(ctx, s.prefix, kubernetes.ListOptions{Limit: 10, Revision: revision, Continue: after}); err != nil {
			t.Fatal(err)
		}
		if len(page.Kvs) != want.rows || page.Count != int64(want.count) || string(page.Kvs[0].Value) != fmt.Sprint(want.first) {
			t.Errorf("a page after %q: %d of %d, first %v", after, len(page.Kvs), page.Count, page.Kvs[0])
		}
	}
	if list, err := s.Pages(ctx, 0, 4); err != nil || len(list.Rows) != 0 {
		t.Errorf("the present: %d rows, %v", len(list.Rows), err)
	}
	if list, err := s.Pages(ctx, revision, 1); err != nil || len(list.Rows) != 25 {
		t.Errorf("the past in pages: %d rows, %v", len(list.Rows), err)
	}
}

// TestCompacted checks K6. Lists, pages and watches at compacted revisions, and lists at future
// ones, must return the errors and texts that apiservers expect.
func TestCompacted(t *testing.T) {
	t.Parallel()
	ctx, s := open(t)
	revision := fill(t, ctx, s, 10)
	if _, err := s.client.Compact(ctx, revision-1); err != nil {
		t.Fatal(err)
	}
	compacted := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, rpctypes.ErrCompacted) || err.Error() != "etcdserver: mvcc: required revision has been compacted" {
			t.Errorf("%s: %v", what, err)
		}
	}
	_, err := s.Pages(ctx, revision-2, 3)
	compacted("pages", err)
	_, _, err = s.Stream(ctx, revision-2)
	compacted("a stream", err)
	_, err = s.client.Kubernetes.Get(ctx, s.prefix+"000", kubernetes.GetOptions{Revision: revision - 2})
	compacted("a get", err)
	_, err = s.client.Compact(ctx, revision-1)
	compacted("a compaction again", err)
	if list, err := s.Pages(ctx, revision-1, 3); err != nil || len(list.Rows) != 9 {
		t.Errorf("the compacted revision itself: %d rows, %v", len(list.Rows), err)
	}
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	a := <-s.client.Watch(clientv3.WithRequireLeader(watching), s.prefix, clientv3.WithPrefix(), clientv3.WithRev(revision-2), clientv3.WithPrevKV())
	compacted("a watch", a.Err())
	if a.CompactRevision != revision-1 {
		t.Errorf("the watch was told of compaction to %d instead of %d", a.CompactRevision, revision-1)
	}
	_, err = s.Pages(ctx, revision+1, 3)
	if !errors.Is(err, rpctypes.ErrFutureRev) || err.Error() != "etcdserver: mvcc: required revision is a future revision" {
		t.Errorf("pages of what is still to come: %v", err)
	}
}

// TestThroughCache checks the gets and conflicts of 1.38 with a cache that only a progress request
// brings to the revision of the store. It also shows that a violation of K7 is detected.
func TestThroughCache(t *testing.T) {
	t.Parallel()
	ctx, s := open(t)
	s.release = Release138
	fill(t, ctx, s, 1)
	key, c := s.prefix+"000", NewCache(s)
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- c.Run(running) }()
	first, err := s.Get(ctx, key)
	if err != nil || first == nil {
		t.Fatalf("%v, %v", first, err)
	}
	for round := range 2 { // the second round begins with a conflict
		if _, err := s.client.Put(ctx, "/registry/other", ""); err != nil {
			t.Fatal(err)
		}
		if err := s.Update(ctx, key, first, func(attempt int) string { return fmt.Sprint(round, attempt) }); err != nil {
			t.Fatal(err)
		}
		if _, err := s.client.Put(ctx, "/registry/other", ""); err != nil {
			t.Fatal(err)
		}
		if row, err := s.Get(ctx, key); err != nil || string(row.GetValue()) != fmt.Sprint(round, round) {
			t.Errorf("round %d: %v, %v", round, row, err)
		}
	}
	s.ledger.settle(&write{}, true, c.Revision()+1, nil)
	if _, err := s.Get(ctx, key); !errors.As(err, new(*violation)) {
		t.Errorf("a get that misses an acknowledged write: %v", err)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// TestCacheListsAgain checks K6 for a stopped cache whose revision is compacted. After a restart,
// it must list the objects again and miss no change.
func TestCacheListsAgain(t *testing.T) {
	t.Parallel()
	ctx, s := open(t)
	fill(t, ctx, s, 10)
	c := NewCache(s)
	run := func(change func()) {
		t.Helper()
		running, stop := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() { ended <- c.Run(running) }()
		for how := range ways {
			change()
			if _, compared, err := c.ConsistentRead(ctx, how); err != nil || !compared {
				t.Errorf("compared %v, %v", compared, err)
			}
		}
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	n := 0
	update := func() {
		n++
		if err := s.Update(ctx, s.prefix+"003", nil, func(int) string { return fmt.Sprint("change ", n) }); err != nil {
			t.Error(err)
		}
	}
	run(update)
	update()
	revision := func() int64 {
		update()
		r, err := s.CurrentRevision(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}()
	if _, err := s.client.Compact(ctx, revision); err != nil {
		t.Fatal(err)
	}
	run(update)
	if c.mu.lists != 2 {
		t.Errorf("it listed %d times", c.mu.lists)
	}
	if err := s.ledger.Hold(c, 0); err != nil {
		t.Error(err)
	}
}
