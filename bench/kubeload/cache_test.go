package kubeload

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/bench/kubeobject"
)

// TestWatchCache checks when a waiting get asks for progress: at once, then every 100 ms, and not if the cache has the revision.
func TestWatchCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		c := &watchCache{requestProgress: func() { asked++ }}
		c.move(5)
		if !c.reach(t.Context(), 5) || asked != 0 {
			t.Errorf("a cache with the revision asked %d times", asked)
		}
		time.AfterFunc(progressInterval/2, func() { c.move(6) })
		time.AfterFunc(5*progressInterval/2, func() { c.move(7) })
		if !c.reach(t.Context(), 7) || asked != 3 {
			t.Errorf("a cache that lagged for 250 ms asked %d times", asked)
		}
		if began := time.Now(); c.reach(t.Context(), 8) || time.Since(began) != cacheTimeout {
			t.Errorf("a get gave up after %v", time.Since(began))
		}
	})
}

// TestEventRevision checks that the first bytes of an event are enough for its revision.
func TestEventRevision(t *testing.T) {
	for k := range kubeobject.Kinds {
		for _, e := range []*mvccpb.Event{
			{Kv: &mvccpb.KeyValue{Key: k.Key(1), CreateRevision: 1 << 39, ModRevision: 1 << 40, Version: 3,
				Value: k.Value(nil, 1, 0)}},
			{Type: mvccpb.DELETE, Kv: &mvccpb.KeyValue{Key: k.Key(1), ModRevision: 1 << 40}},
		} {
			b, err := proto.Marshal(e)
			if got := eventRevision(b[:min(len(b), sampleBytes)]); err != nil || got != 1<<40 {
				t.Errorf("%v of a %v: revision %d, %v", e.Type, k, got, err)
			}
		}
	}
}
