package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/sim/check"
)

// groups is the number of groups of keys. An operation only uses keys of one group, so the checker
// can search for a valid order in each group separately.
// all operations falls into that many parts.
const groups = 40

// load is a set of running clients and watchers.
type load struct {
	f       *fleet
	stop    []context.CancelFunc // stops the clients, and then the watchers
	clients sync.WaitGroup
	group   sync.WaitGroup // the watchers
	serial  atomic.Int64
	leases  atomic.Int64
	witness *clientv3.Client
	watched []*check.Watcher // those that are still open at the end
	mu      sync.Mutex
}

// work starts watchers, and clients that each send perSecond operations per second to one member.
func (f *fleet) work(seed uint64, clients, perSecond int) *load {
	asking, stopAsking := context.WithCancel(context.Background())
	ctx, stopWatching := context.WithCancel(context.Background())
	l := &load{f: f, stop: []context.CancelFunc{stopAsking, stopWatching}}
	f.t.Cleanup(l.end)
	l.witness = f.connect(f.endpoints()...)
	l.group.Go(func() { l.watch(ctx, l.witness, check.Watcher{Key: "\x00", End: "\x00", Start: 1}, true) })
	for i := range clients {
		b := f.members[i%len(f.members)]
		client := f.connect(b.ClientURL())
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		l.clients.Go(func() { l.client(asking, client, b, rng, time.Second/time.Duration(perSecond), i == 0) })
	}
	for i := range f.members {
		// The client starts with one member and switches to another if that is removed or down.
		client := f.connect(append(f.endpoints()[i:], f.endpoints()[:i]...)...)
		w := check.Watcher{Key: name(i), End: name(i + 4), PrevKV: i%2 == 0, NoPut: i%3 == 2}
		l.group.Go(func() { l.watch(ctx, client, w, false) })
	}
	return l
}

// end stops the clients and then the watchers.
func (l *load) end() {
	l.stop[0]()
	l.clients.Wait()
	l.stop[1]()
	l.group.Wait()
}

func name(group int) string { return fmt.Sprintf("g%02d/", group) }

// client sends one operation after the other.
func (l *load) client(ctx context.Context, c *clientv3.Client, b *box, rng *rand.Rand, pause time.Duration, compacts bool) {
	number := l.f.record.client()
	tick := time.NewTicker(pause)
	defer tick.Stop()
	k := &known{mods: map[string]int64{}}
	for i := 1; ; i++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		o := l.draw(rng, k)
		if compacts && i%100 == 0 {
			// Do not compact revisions that the witness has not received yet, because it must see
			// every event.
			if at := l.f.record.seen.Load() - 50; at > k.compacted {
				k.compacted = at
				o = &check.Operation{Compact: &check.Compact{Revision: ident.Revision(at)}}
			}
		}
		if b.gone.Load() {
			return
		}
		o.Client, o.Member = number, memberID(b)
		l.f.record.perform(context.Background(), c, o, 3*time.Second)
		k.learn(o)
		if o.Outcome == check.Unknown {
			number = l.f.record.client()
		}
	}
}

// known is what a client has learned from answers.
type known struct {
	mods      map[string]int64
	revision  int64
	compacted int64
	lease     ident.LeaseID
}

func (k *known) learn(o *check.Operation) {
	if o.Outcome != check.Done {
		if o.KeepAlive != nil || o.Put != nil && o.Put.Lease != 0 {
			k.lease = 0
		}
		return
	}
	switch {
	case o.Range != nil:
		for _, kv := range o.Range.Result.KVs {
			k.mods[kv.Key] = int64(kv.ModRevision)
		}
		k.revision = max(k.revision, int64(o.Range.Result.Revision))
	case o.Put != nil:
		k.mods[o.Put.Key] = int64(o.Put.Result.Revision)
		k.revision = max(k.revision, int64(o.Put.Result.Revision))
	case o.Grant != nil:
		k.lease = o.Grant.ID
	case o.KeepAlive != nil && o.KeepAlive.Result.TTL <= 0, o.Revoke != nil:
		k.lease = 0
	}
}

// draw returns a random operation.
func (l *load) draw(rng *rand.Rand, k *known) *check.Operation {
	g := name(rng.IntN(groups))
	key := func() string { return g + string(rune('a'+rng.IntN(5))) }
	value := fmt.Sprint("v", l.serial.Add(1))
	o := &check.Operation{}
	switch p := rng.IntN(100); {
	case p < 28:
		o.Put = &check.Put{Key: key(), Value: value, PrevKV: p < 6}
	case p < 32 && k.lease != 0:
		o.Put = &check.Put{Key: key(), Value: value, Lease: k.lease}
	case p < 38:
		o.Delete = &check.Delete{Key: key(), PrevKV: p < 35}
	case p < 41:
		o.Delete = &check.Delete{Key: g + "b", End: g + "d"}
	case p < 55:
		a := key()
		o.Txn = &check.Txn{Compares: []check.Compare{{Key: a, Target: check.CompareMod, Sign: '=', Number: k.mods[a]}},
			Then: []check.TxnOp{{Put: &check.Put{Key: a, Value: value}}, {Put: &check.Put{Key: g + "z", Value: value}}},
			Else: []check.TxnOp{{Range: &check.Range{Key: a}}, {Put: &check.Put{Key: g + "y", Value: value}}}}
	case p < 72:
		o.Range = &check.Range{Key: key()}
	case p < 80:
		o.Range = &check.Range{Key: g, End: g + "~", Limit: int64(rng.IntN(2) * 3)}
	case p < 90:
		o.Range = &check.Range{Key: g, End: g + "~", Serializable: true}
	case p < 94 && k.revision > 10:
		o.Range = &check.Range{Key: g, End: g + "~", Revision: ident.Revision(k.revision - int64(rng.IntN(10)))}
	case k.lease == 0:
		o.Grant = &check.Grant{ID: ident.LeaseID(l.leases.Add(1)), TTL: int64(2 + rng.IntN(4))}
	case p == 99:
		o.Revoke = &check.Revoke{ID: k.lease}
	case p == 98:
		o.Remaining = &check.Remaining{ID: k.lease}
	default:
		o.KeepAlive = &check.KeepAlive{ID: k.lease}
	}
	return o
}

// watch keeps a watcher open until ctx ends. If the stream ends, it opens a new one that continues
// at the next revision.
func (l *load) watch(ctx context.Context, c *clientv3.Client, template check.Watcher, witness bool) {
	resumes, start := -1, template.Start
	for ctx.Err() == nil {
		w := template
		w.Resumes, w.Start = resumes, start
		l.f.record.watcher(&w)
		stream, cancel := context.WithCancel(ctx)
		options := []clientv3.OpOption{clientv3.WithRange(w.End), clientv3.WithCreatedNotify(), clientv3.WithProgressNotify()}
		if w.Start != 0 {
			options = append(options, clientv3.WithRev(int64(w.Start)))
		}
		if w.PrevKV {
			options = append(options, clientv3.WithPrevKV())
		}
		if w.NoPut {
			options = append(options, clientv3.WithFilterPut())
		}
		progress := time.NewTicker(500 * time.Millisecond)
		responses := c.Watch(stream, w.Key, options...)
		next, compacted := l.follow(ctx, stream, c, &w, responses, progress.C, witness)
		progress.Stop()
		cancel()
		if ctx.Err() != nil {
			l.mu.Lock()
			l.watched = append(l.watched, &w)
			l.mu.Unlock()
			return
		}
		l.f.record.ended(&w)
		switch {
		case compacted != 0:
			resumes, start = -1, compacted
		case next != 0:
			resumes, start = w.ID, next
		}
	}
}

// follow records the responses to a watcher until its stream ends. next is the revision at which
// the next watcher continues, or 0 if this one was not created.
func (l *load) follow(ctx, stream context.Context, c *clientv3.Client, w *check.Watcher, responses clientv3.WatchChan, progress <-chan time.Time, witness bool) (next, compacted ident.Revision) {
	next = w.Start
	for {
		select {
		case <-ctx.Done():
			return next, 0
		case <-progress:
			if w.ID%2 == 0 {
				_ = c.RequestProgress(stream) // if this fails, the stream has ended, which the next response shows
			}
		case r, open := <-responses:
			if !open {
				return next, 0
			}
			out := check.WatchResponse{Revision: ident.Revision(r.Header.Revision), Created: r.Created, Canceled: r.Canceled,
				CompactRevision: ident.Revision(r.CompactRevision), Progress: r.IsProgressNotify()}
			if r.Canceled && r.CompactRevision == 0 {
				return next, 0 // the client library has ended the stream because the member is down
			}
			for _, e := range r.Events {
				event := check.WatchEvent{Delete: e.Type == clientv3.EventTypeDelete, KV: row(e.Kv)}
				if e.PrevKv != nil {
					before := row(e.PrevKv)
					event.Prev = &before
				}
				out.Events = append(out.Events, event)
			}
			l.f.record.response(w, out)
			switch {
			case r.Canceled:
				return next, ident.Revision(r.CompactRevision)
			case r.Created && next == 0:
				next = ident.Revision(r.Header.Revision) + 1
			case len(r.Events) > 0:
				next = ident.Revision(r.Events[len(r.Events)-1].Kv.ModRevision) + 1
			}
			if witness && next > 0 {
				l.f.record.seen.Store(int64(next) - 1)
			}
		}
	}
}

// settling is the number of election timeouts after the last failure until the cluster must work
// normally.
const settling = 10

// finish lets the clients continue for a while after the last failure, and stops them. Then it
// waits until all members have the same revision and all watchers have received every event, and
// checks the history.
func (l *load) finish() {
	f := l.f
	f.t.Helper()
	f.leader()
	f.record.event(check.Healed, nil, "")
	f.pass(settling*f.election + time.Second)
	l.stop[0]()
	l.clients.Wait()
	// Put and delete a key of each group, so that every watcher gets a last event.
	c := f.leader().client
	var last ident.Revision
	for g := range groups {
		for _, o := range []*check.Operation{
			{Put: &check.Put{Key: name(g) + "a", Value: fmt.Sprint("v", l.serial.Add(1))}},
			{Delete: &check.Delete{Key: name(g) + "a"}},
		} {
			o.Client = f.record.client()
			f.record.perform(context.Background(), c, o, 10*time.Second)
			if o.Outcome != check.Done {
				f.t.Errorf("at the end: %v: %s", o, o.Error)
			}
			if o.Delete != nil && o.Delete.Result != nil {
				last = o.Delete.Result.Revision
			}
		}
	}
	l.caughtUp(last)
	l.end()
	for _, w := range l.watched {
		w.CaughtUpTo = last
	}
	l.finals()
	f.record.judge(f.t)
}

// caughtUp waits until every watcher has received its last event. Each watcher watches some groups,
// so it gets an event of the final writes, which are the last 2*groups revisions.
func (l *load) caughtUp(last ident.Revision) {
	deadline := time.Now().Add(30 * time.Second)
	for {
		behind := ""
		l.f.record.mu.Lock()
		for _, w := range l.f.record.watchers {
			if w.Ended != (check.Moment{}) {
				continue
			}
			var at ident.Revision
			for _, r := range w.Responses {
				if r.Progress || len(r.Events) > 0 {
					at = max(at, r.Revision)
				}
			}
			// The final writes are two per group.
			if at < last-2*groups {
				behind = fmt.Sprintf("%v is at %d", w, at)
			}
		}
		l.f.record.mu.Unlock()
		if behind == "" && ident.Revision(l.f.record.seen.Load()) >= last {
			return
		}
		if time.Now().After(deadline) {
			l.f.t.Errorf("watchers have not been given everything up to %d: the witness is at %d; %s", last, l.f.record.seen.Load(), behind)
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// finals reads the content of every member when all have the same revision.
func (l *load) finals() {
	f := l.f
	deadline := time.Now().Add(30 * time.Second)
	for {
		var finals []check.Final
		same := true
		for _, b := range f.live() {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			r, err := b.client.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithSerializable())
			cancel()
			if err != nil {
				f.t.Errorf("read all of member %s: %v", b.Name, err)
				return
			}
			final := check.Final{Live: rows(r.Kvs)}
			final.Member, final.Revision, final.LiveKeys = memberID(b), ident.Revision(r.Header.Revision), int64(len(r.Kvs))
			finals = append(finals, final)
			same = same && final.Revision == finals[0].Revision
		}
		if same {
			f.record.finals = finals
			return
		}
		if time.Now().After(deadline) {
			f.t.Errorf("the members do not come to one revision: %v", finals)
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}
