package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/server"
	"holdfast/internal/config"
	"holdfast/internal/daemon/features"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/migrate/follow"
	sourceclient "holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

// origin is a cluster of one member that the cluster of a world follows and takes over from. It has no
// faults of its own, but its clients meet those of the network.
type origin struct {
	t      *testing.T
	member *wiring.Core
	conn   grpc.ClientConnInterface
	late   sync.WaitGroup // requests that arrive once more, and streams
	ctx    context.Context
	end    context.CancelFunc

	mu   sync.Mutex // guards the fields below
	rng  *rand.Rand
	well bool           // there are no more faults
	last ident.Revision // of the last write that was acknowledged
	done int            // acknowledged writes
	over bool           // the other cluster has taken over, so none may follow
	bad  int            // writes that were acknowledged nevertheless

	followers []*wiring.Core // every life of a member that follows
}

// reached returns the last revision that the follower has for good. Its members apply only what is
// committed.
func (o *origin) reached() (last ident.Revision) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range o.followers {
		last = max(last, m.Node().KV().Revision())
	}
	return last
}

func newOrigin(t *testing.T, seed uint64) *origin {
	c := config.Default("holdfast")
	c.DataDir = "/data"
	c.BlockCacheBytes, c.CacheBytes = 1<<20, 1<<20
	logger, registry := zap.NewNop(), prometheus.NewRegistry()
	set := features.New(&c, logger, registry)
	m, err := set.OpenCore(wiring.Options{
		FS: vfs.NewMem(), Logger: logger, Registerer: registry, ManualCompactions: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Start(context.Background(), func(err error) { t.Error(err) }); err != nil {
		t.Fatal(err)
	}
	set.StartTasks()
	s := server.New(m.Node(), server.Options{Extend: ownServices(m),
		Writers: m.Node().Writers, Fail: m.Node().Fail, MinLeaseTTL: 1,
		RequireVersion: m.Versions().Require, Settings: config.Config{ElectionTimeout: c.ElectionTimeout}})
	o := &origin{t: t, member: m, conn: s.Local(), rng: rand.New(rand.NewPCG(seed, 11))}
	o.ctx, o.end = context.WithCancel(context.Background())
	return o
}

func (o *origin) close() {
	o.end()
	o.late.Wait()
	o.member.Stop()
	o.member.Close(true)
}

// draw returns a random number below n.
func (o *origin) draw(n int) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.rng.IntN(n)
}

// line is a connection of the follower to its source. Requests are slow and get lost, as do answers, and
// fences are raised and lowered once more much later.
type line struct{ *origin }

var errLine = status.Error(codes.Unavailable, "the line is broken")

func (l line) faulty(one int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.well && l.rng.IntN(one) == 0
}

func (l line) Invoke(ctx context.Context, method string, request, answer any, o ...grpc.CallOption) error {
	ctx = peer.NewContext(ctx, clientPeer)
	pause(ctx, time.Duration(l.draw(3000))*time.Microsecond)
	if l.ctx.Err() != nil || l.faulty(200) {
		return errLine
	}
	if alarm, ok := request.(*pb.AlarmRequest); ok && alarm.Action != pb.AlarmRequest_GET && l.faulty(2) {
		again := proto.Clone(alarm)
		l.late.Go(func() {
			pause(l.ctx, time.Duration(l.draw(3000))*time.Millisecond)
			_ = l.conn.Invoke(peer.NewContext(context.Background(), clientPeer), method, again, new(pb.AlarmResponse))
		})
	}
	err := l.conn.Invoke(ctx, method, request, answer, o...)
	if l.faulty(200) {
		return errLine
	}
	return err
}

func (l line) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, o ...grpc.CallOption) (grpc.ClientStream, error) {
	if l.ctx.Err() != nil || l.faulty(10) {
		return nil, errLine
	}
	lasts := time.Hour
	if l.faulty(2) {
		lasts = time.Duration(l.draw(2000)) * time.Millisecond
	}
	ctx, cancel := context.WithCancel(peer.NewContext(ctx, clientPeer))
	l.late.Go(func() {
		defer context.AfterFunc(l.ctx, cancel)()
		defer cancel()
		pause(ctx, lasts)
	})
	return l.conn.NewStream(ctx, d, method, o...)
}

func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// write has a client write to the source until ctx ends.
func (o *origin) write(ctx context.Context) {
	kv, leases := pb.NewKVClient(o.conn), pb.NewLeaseClient(o.conn)
	ctx = peer.NewContext(ctx, clientPeer)
	for ctx.Err() == nil {
		pause(ctx, time.Duration(o.draw(30))*time.Millisecond)
		key := func() []byte { return fmt.Appendf(nil, "key%02d", o.draw(40)) }
		value := fmt.Appendf(nil, "value %d", o.draw(1000))
		var header *pb.ResponseHeader
		var err error
		switch o.draw(40) {
		case 0, 1:
			r, e := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key(), RangeEnd: []byte("key99")})
			header, err = r.GetHeader(), e
		case 2:
			lease, e := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(2 + o.draw(5))})
			if err = e; err == nil {
				r, e := kv.Put(ctx, &pb.PutRequest{Key: key(), Value: value, Lease: lease.ID})
				header, err = r.GetHeader(), e
			}
		case 3, 4, 5, 6, 7, 8:
			put := func(k []byte) *pb.RequestOp {
				return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: k, Value: value}}}
			}
			r, e := kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{put(append(key(), 'x')), put(append(key(), 'y'))}})
			header, err = r.GetHeader(), e
		case 9:
			// A follower whose next revision is compacted is broken, and needs a new copy.
			_, _ = kv.Compact(ctx, &pb.CompactionRequest{Revision: int64(o.reached()) - int64(o.draw(60))})
		default:
			r, e := kv.Put(ctx, &pb.PutRequest{Key: key(), Value: value})
			header, err = r.GetHeader(), e
		}
		if err != nil || header == nil {
			continue
		}
		o.mu.Lock()
		o.last, o.done = max(o.last, ident.Revision(header.Revision)), o.done+1
		if o.over {
			o.bad++
		}
		o.mu.Unlock()
	}
}

// contents returns every key at a revision, as the API shows it.
func contents(t *testing.T, kv *mvcc.Store, at ident.Revision) string {
	a, err := kv.Range(context.Background(), command.Range{Interval: command.NewInterval([]byte{0}, []byte{0}), Revision: at})
	if err != nil {
		t.Errorf("read revision %d: %v", at, err)
		return ""
	}
	defer a.Release()
	r := new(pb.RangeResponse)
	if err := proto.Unmarshal(a.Body, r); err != nil {
		t.Error(err)
	}
	return r.String()
}

// TestFollow has a cluster follow another one and take over from it, while its members crash, others lead
// and the line between both fails. Whenever it takes over, it has every write that the source has
// acknowledged, and the source acknowledges none after that.
func TestFollow(t *testing.T) {
	seed := scriptSeed(t)
	cryptotest.SetGlobalRandom(t, seed)
	var followers sync.Map // the *follow.Follower of each *node.Node
	var from *origin
	log := zap.NewNop()
	if *logFlag {
		log = zap.Must(zap.NewDevelopment())
	}
	o := Options{Logger: log, Attend: func(ctx context.Context, m *wiring.Core) {
		f, err := follow.New(follow.Config{FS: vfs.NewMem(), Dir: "/follow", Logger: log, Metrics: prometheus.NewRegistry(), Source: sourceclient.Options{
			Endpoints: []url.URL{{Scheme: "http", Host: "127.0.0.1:1"}}, Dial: func(url.URL) (grpc.ClientConnInterface, error) { return line{from}, nil }}})
		if err != nil {
			t.Error(err)
			return
		}
		defer f.Close()
		f.Attach(m.Node())
		from.mu.Lock()
		from.followers = append(from.followers, m)
		from.mu.Unlock()
		followers.Store(m.Node(), f)
		if err := f.Run(ctx); err != nil {
			t.Error(err)
		}
	}}
	r := Run(t, seed, o, func(w *World) {
		from = newOrigin(t, seed)
		defer from.close()
		w.startAll()
		if !w.Until(20*time.Second, w.allServe) {
			w.wrong("the new cluster does not become ready: %s", w.describeHosts())
			return
		}
		begun := func() bool {
			return w.hosts[0].life.serves() && w.hosts[0].life.handler().Following().State == machine.Follows
		}
		for range 20 {
			if l := w.leader(); l != nil && l.life.serves() {
				m := l.life.member()
				l.life.work(func(ctx context.Context) {
					if m.Versions().Require(ctx, machine.FollowVersion) == nil {
						if f, ok := followers.Load(m.Node()); ok {
							_ = f.(*follow.Follower).Node.Follow(ctx, &command.Follow{Op: command.FollowBegin, Source: from.member.Node().ClusterID(), Revision: 1, Fence: 77})
						}
					}
				})
			}
			if w.Until(time.Second, begun) {
				break
			}
		}
		if !begun() {
			w.wrong("the cluster does not begin to follow")
			return
		}
		ctx, stop := context.WithCancel(context.Background())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		for range 4 {
			clients.Go(func() { from.write(ctx) })
		}
		p := &plan{w: w, rng: w.rng("plan"), span: 8 * time.Second}
		for range 6 {
			p.draw()
		}
		t.Logf("the faults:\n%s", p)
		p.run()
		calm := w.now() + p.span // from then on no fault begins
		tookOver := func() bool {
			for _, h := range w.hosts {
				if h.life.serves() && h.life.handler().Following().State == machine.TookOver {
					from.mu.Lock()
					from.over = true
					from.mu.Unlock()
					return true
				}
			}
			return false
		}
		asks := w.source("operator")
		w.Sleep(asks.between(time.Second, 4*time.Second))
		for tries := 0; tries < 60 && !tookOver(); tries++ {
			if tries == 20 {
				w.heal(p)
				from.mu.Lock()
				from.well = true
				from.mu.Unlock()
			}
			if tries > 20 {
				w.revive()
				w.repair()
				w.disarm()
			}
			if h := w.hosts[asks.draw(int64(len(w.hosts)))]; h.life.serves() {
				w.count("attempts")
				l := h.life
				hold := asks.between(time.Millisecond, time.Duration(20+10*tries)*time.Millisecond) // the first ones often fail
				l.work(func(ctx context.Context) {
					ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
					defer cancel()
					request, _ := proto.Marshal(&holdfastpb.FollowCutOverRequest{Force: true, MaxHoldNanoseconds: int64(hold)})
					if f, ok := followers.Load(l.handler()); ok {
						_, _ = f.(*follow.Follower).Node.AskLeader(ctx, "CutOver", request) // the state tells whether it has succeeded
					}
				})
			}
			w.Until(asks.between(200*time.Millisecond, 1500*time.Millisecond), tookOver)
		}
		if !tookOver() {
			w.wrong("the cluster does not take over: %s", w.describeHosts())
			return
		}
		w.Sleep(calm - w.now())
		w.heal(p)
		if !w.Until(2*recoveryTimeout, func() bool { w.revive(); return w.repair() && w.allServe() && w.allEqual() }) {
			w.wrong("the members do not come to the same state: %s", w.describeHosts())
			return
		}
		w.Sleep(4 * time.Second) // what was late has arrived
		from.mu.Lock()
		last, done, bad := from.last, from.done, from.bad
		from.mu.Unlock()
		w.countMany("writes", done)
		final := from.member.Node().KV().Revision()
		want := contents(t, from.member.Node().KV(), final)
		for _, h := range w.present() {
			n := h.life.handler()
			f := n.Following()
			if bad > 0 || f.State != machine.TookOver || f.Final < last || f.Final != final {
				w.wrong("%s took over at %d; the source has acknowledged revision %d, is at %d, and has acknowledged %d writes after that", h.name, f.Final, last, final, bad)
			}
			if got := contents(t, n.KV(), final); got != want {
				w.wrong("%s has\n%s\nthe source\n%s", h.name, got, want)
			}
		}
	})
	for _, problem := range r.Problems {
		t.Error(problem)
	}
	t.Logf("%v of the world's time, counts %v", r.Took, r.Counts)
}
