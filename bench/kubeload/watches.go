package kubeload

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
	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/wire"
	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/wait"
)

const (
	// The delay is measured for one of this many events.
	eventsPerSample = 4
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

// Watches has the watches of all apiservers. Each has its own connection.
type Watches struct {
	watches []*kubeWatch // watchedTypes for each apiserver, those of busyTypes first
	opened  atomic.Int64
	prevKV  bool

	// Sampled times from when a write was due until its event arrived.
	LeaderDelays, FollowerDelays stats.Histogram
}

// A kubeWatch is the watch of one type by one apiserver.
type kubeWatch struct {
	wire.FieldCounter
	conn          *wire.Connection
	stream        uint32
	cache         watchCache
	delays        *stats.Histogram
	puts, deletes atomic.Int64
}

// newKubeWatches opens all watches at a revision and waits until they are open. It calls failed if
// a watch ends.
func newKubeWatches(
	ctx context.Context, c *launch.Cluster, from int64, prevKV bool, failed func(error),
) (*Watches, error) {
	all := &Watches{prevKV: prevKV}
	for i := range apiservers {
		member, delays := memberOf(c, i), &all.FollowerDelays
		if member == c.Members[0] {
			delays = &all.LeaderDelays
		}
		for _, prefix := range watchedPrefixes {
			w, err := all.open(member, prefix, from, delays, failed)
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

func (all *Watches) open(
	v *launch.Member, prefix string, from int64, delays *stats.Histogram, failed func(error),
) (*kubeWatch, error) {
	request, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: []byte(kubeobject.EndOf(prefix)), StartRevision: from,
		PrevKv: all.prevKV, ProgressNotify: true}}})
	if err != nil {
		return nil, err
	}
	w := &kubeWatch{delays: delays}
	w.Field, w.Look = wire.WatchEvents, w.see
	w.Wanted = func(int64) int { return sampleBytes }
	w.cache.requestProgress = func() { w.conn.SendMessage(w.stream, wire.ProgressRequest) }
	var revision, events int64 // of the current message, and before it
	w.Header = func(header []byte) { revision = wire.RevisionOf(header) }
	open := false
	w.Ended = func() error {
		if w.Numbers[wire.WatchCanceled] != 0 {
			return errors.New("the server has cancelled it")
		}
		if !open && w.Numbers[wire.WatchCreated] != 0 {
			open = true
			all.opened.Add(1)
		} else if events == w.Elements.Load() {
			w.cache.move(revision) // a progress notification
		}
		events = w.Elements.Load()
		return nil
	}
	if w.conn, err = wire.Connect(v, false); err != nil {
		return nil, err
	}
	w.stream, err = w.conn.Open("/etcdserverpb.Watch/Watch", request, true, &w.FieldCounter, func(err error) {
		failed(fmt.Errorf("the watch of %s has ended: %w", prefix, err))
	})
	if err != nil {
		w.conn.Close()
		return nil, err
	}
	return w, nil
}

// see counts an event by its first bytes.
func (w *kubeWatch) see(start []byte) {
	w.cache.move(eventRevision(start))
	if string(start[:min(len(start), len(wire.Deletion))]) == wire.Deletion {
		w.deletes.Add(1)
		return
	}
	if w.Elements.Load()%eventsPerSample == 1 {
		if at, ok := kubeobject.WrittenAt(start); ok {
			w.delays.Add(time.Since(load.Epoch) - at)
		}
	}
	w.puts.Add(1)
}

// cache returns the cache of an apiserver for a watched type. The number of a kind is that of its type.
func (all *Watches) cache(apiserver, watched int) *watchCache {
	return &all.watches[apiserver*watchedTypes+watched].cache
}

// askProgress sends the progress requests that are due for the busy types, whose clients keep waiting for consistent lists.
func (all *Watches) askProgress() {
	for apiserver := range apiservers {
		for watched := range busyTypes {
			all.cache(apiserver, watched).ask()
		}
	}
}

// complete waits until every apiserver has received each write once. The deletions of events are
// not compared, because their leases can expire at any time.
func (all *Watches) complete(ctx context.Context, flows [kubeobject.Kinds]*Flow) error {
	return await(ctx, func() error {
		for i, w := range all.watches {
			want := Flow{}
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

func (all *Watches) close() {
	for _, w := range all.watches {
		w.conn.Close()
	}
}

// await waits until condition returns nil, at most for load.WatchTimeout.
func await(ctx context.Context, condition func() error) error {
	return wait.Retry{Limit: load.WatchTimeout}.Do(ctx, func(context.Context) error { return condition() })
}
