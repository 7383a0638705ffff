package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/stats"
	"holdfast/internal/testkit/launch"
)

const (
	// The delay is measured for one of this many events.
	eventsPerSample = 16
	// sampleBytes is enough for the key of an event, its revisions and the start of its value.
	sampleBytes = 256
)

// watchedTypes is the number of types that an apiserver watches.
const watchedTypes = 70

// busyTypes are the types whose caches are read constantly. In addition to the kinds above, there
// is one without writes.
var busyTypes = []string{kubeobject.Lease.Prefix(), kubeobject.Node.Prefix(), kubeobject.Pod.Prefix(),
	kubeobject.Event.Prefix(), "/registry/endpointslices/"}

// watchedPrefixes are the prefixes of all watched types. Those of busyTypes are first.
var watchedPrefixes = func() []string {
	prefixes := slices.Clone(busyTypes)
	for i := len(prefixes); i < watchedTypes; i++ {
		prefixes = append(prefixes, fmt.Sprintf("/registry/stable.example.com/kind-%02d/", i))
	}
	return prefixes
}()

// kubeWatches has the watches of all apiservers. Each has its own connection.
type kubeWatches struct {
	watches []*kubeWatch // watchedTypes for each apiserver, those of busyTypes first
	opened  atomic.Int64
	delays  stats.Histogram // sampled times from when a write was due until its event arrived
	prevKV  bool
}

// A kubeWatch is the watch of one type by one apiserver.
type kubeWatch struct {
	fieldCounter
	conn          *connection
	stream        uint32
	cache         watchCache
	puts, deletes atomic.Int64
}

// newKubeWatches opens all watches at a revision and waits until they are open. It calls failed if
// a watch ends.
func newKubeWatches(ctx context.Context, c *launch.Cluster, from int64, prevKV bool, failed func(error)) (*kubeWatches, error) {
	all := &kubeWatches{prevKV: prevKV}
	for i := range apiservers {
		for _, prefix := range watchedPrefixes {
			w, err := all.open(memberOf(c, i), prefix, from, failed)
			if err != nil {
				all.close()
				return nil, fmt.Errorf("watch %s: %w", prefix, err)
			}
			all.watches = append(all.watches, w)
		}
	}
	err := await(ctx, func() error {
		if n := all.opened.Load(); n < int64(len(all.watches)) {
			return fmt.Errorf("%d of %d watches are open", n, len(all.watches))
		}
		return nil
	})
	if err != nil {
		all.close()
		return nil, err
	}
	return all, nil
}

func (all *kubeWatches) open(v *launch.Member, prefix string, from int64, failed func(error)) (*kubeWatch, error) {
	request, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: []byte(kubeobject.EndOf(prefix)), StartRevision: from,
		PrevKv: all.prevKV, ProgressNotify: true}}})
	if err != nil {
		return nil, err
	}
	w := &kubeWatch{}
	w.field, w.look = watchEvents, func(start []byte) { all.see(w, start) }
	w.wanted = func(int64) int { return sampleBytes }
	w.cache.requestProgress = func() { w.conn.sendMessage(w.stream, progressRequest) }
	var revision, events int64 // of the current message, and before it
	w.header = func(header []byte) { revision = revisionOf(header) }
	open := false
	w.ended = func() error {
		if w.numbers[watchCanceled] != 0 {
			return errors.New("the server has cancelled it")
		}
		if !open && w.numbers[watchCreated] != 0 {
			open = true
			all.opened.Add(1)
		} else if events == w.elements.Load() {
			w.cache.move(revision) // a progress notification
		}
		events = w.elements.Load()
		return nil
	}
	if w.conn, err = connect(v, false); err != nil {
		return nil, err
	}
	w.stream, err = w.conn.open("/etcdserverpb.Watch/Watch", request, true, &w.fieldCounter, func(err error) {
		failed(fmt.Errorf("the watch of %s has ended: %w", prefix, err))
	})
	if err != nil {
		w.conn.Close()
		return nil, err
	}
	return w, nil
}

// deletion is the start of an encoded deletion. A put has the type 0, which is omitted.
const deletion = "\x08\x01"

// see counts an event by its first bytes.
func (all *kubeWatches) see(w *kubeWatch, start []byte) {
	w.cache.move(eventRevision(start))
	if string(start[:min(len(start), len(deletion))]) == deletion {
		w.deletes.Add(1)
		return
	}
	if w.elements.Load()%eventsPerSample == 1 {
		if at, ok := kubeobject.WrittenAt(start); ok {
			all.delays.Add(time.Since(epoch) - at)
		}
	}
	w.puts.Add(1)
}

// progressRequest is an encoded etcdserverpb.WatchRequest for progress.
var progressRequest = []byte{3<<3 | 2, 0}

// cache returns the cache of an apiserver for a watched type. The number of a kind is that of its type.
func (all *kubeWatches) cache(apiserver, watched int) *watchCache {
	return &all.watches[apiserver*watchedTypes+watched].cache
}

// askProgress sends the progress requests that are due for the busy types, whose clients keep waiting for consistent lists.
func (all *kubeWatches) askProgress() {
	for apiserver := range apiservers {
		for watched := range busyTypes {
			all.cache(apiserver, watched).ask()
		}
	}
}

// complete waits until every apiserver has received each write once. The deletions of events are
// not compared, because their leases can expire at any time.
func (all *kubeWatches) complete(ctx context.Context, flows [kubeobject.Kinds]*flow) error {
	return await(ctx, func() error {
		for i, w := range all.watches {
			want := flow{}
			if k := i % watchedTypes; k < int(kubeobject.Kinds) {
				want.puts, want.deletes = flows[k].puts, flows[k].deletes
			}
			puts, deletes := int(w.puts.Load()), int(w.deletes.Load())
			if puts != want.puts || deletes != want.deletes && i%watchedTypes != int(kubeobject.Event) {
				return fmt.Errorf("apiserver %d has seen %d puts and %d deletions of %s, and there were %d and %d",
					i/watchedTypes, puts, deletes, watchedPrefixes[i%watchedTypes], want.puts, want.deletes)
			}
		}
		return nil
	})
}

func (all *kubeWatches) close() {
	for _, w := range all.watches {
		w.conn.Close()
	}
}

// await waits until condition returns nil, at most for watchTimeout.
func await(ctx context.Context, condition func() error) error {
	deadline := time.Now().Add(watchTimeout)
	for {
		err := condition()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %v %w", watchTimeout, err)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(5 * time.Millisecond):
		}
	}
}
