package kubeload

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/bench/kubeobject"
	"holdfast/internal/testkit/launch"
)

// A registry is a server that knows the revisions of objects, and nothing of RangeStream.
type registry struct {
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	held chan struct{} // guarded writes wait until it is closed, unless it is nil

	mu struct {
		sync.Mutex
		revision int64
		objects  map[string]int64
		refuses  bool // some guarded writes, of which it does some nevertheless
		guarded  int
		applied  int // of those
	}
}

func startRegistry(t *testing.T) (*registry, *launch.Member) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &registry{}
	r.mu.revision, r.mu.objects = 1, map[string]int64{}
	s := grpc.NewServer()
	pb.RegisterKVServer(s, r)
	pb.RegisterLeaseServer(s, r)
	go s.Serve(l)
	t.Cleanup(s.Stop)
	return r, &launch.Member{Client: l.Addr().String()}
}

func (r *registry) LeaseGrant(_ context.Context, q *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	return &pb.LeaseGrantResponse{ID: q.ID, TTL: q.TTL}, nil
}

func (r *registry) Txn(_ context.Context, q *pb.TxnRequest) (*pb.TxnResponse, error) {
	if r.held != nil && len(q.Compare) > 0 {
		<-r.held
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	busy := status.Error(codes.Unavailable, "no time for it")
	if len(q.Compare) > 0 {
		r.mu.guarded++
		if r.mu.refuses && r.mu.guarded%7 == 3 {
			return nil, busy
		}
		c := q.Compare[0]
		if has := r.mu.objects[string(c.Key)]; has != c.GetModRevision() {
			a := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: r.mu.revision}}
			if len(q.Failure) > 0 {
				found := &pb.RangeResponse{}
				if has != 0 {
					found.Kvs = []*mvccpb.KeyValue{{Key: c.Key, ModRevision: has}}
				}
				a.Responses = []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponseRange{ResponseRange: found}}}
			}
			return a, nil
		}
		r.mu.applied++
	}
	r.mu.revision++
	for _, op := range q.Success {
		if put := op.GetRequestPut(); put != nil {
			r.mu.objects[string(put.Key)] = r.mu.revision
		} else {
			delete(r.mu.objects, string(op.GetRequestDeleteRange().Key))
		}
	}
	if r.mu.refuses && r.mu.guarded%7 == 5 && len(q.Compare) > 0 {
		return nil, busy
	}
	return &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: r.mu.revision}, Succeeded: true}, nil
}

func (r *registry) Range(_ context.Context, q *pb.RangeRequest) (*pb.RangeResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: r.mu.revision}}
	for key, revision := range r.mu.objects {
		if key >= string(q.Key) && key < string(q.RangeEnd) {
			a.Kvs = append(a.Kvs, &mvccpb.KeyValue{Key: []byte(key), ModRevision: revision})
		}
	}
	slices.SortFunc(a.Kvs, func(one, other *mvccpb.KeyValue) int { return slices.Compare(one.Key, other.Key) })
	a.Count = int64(len(a.Kvs))
	if q.Limit > 0 && a.Count > q.Limit {
		a.Kvs, a.More = a.Kvs[:q.Limit], true
	}
	return a, nil
}

// smallCluster has the objects and the rates of a few nodes.
var smallCluster = Size{Nodes: 40, Pods: 200, Churn: 20, Renewals: 200, Statuses: 50, Events: 100}

// written fills a server and performs the writes of a length of time. begun is called when they have begun.
func written(t *testing.T, v *launch.Member, z Size, length time.Duration, begun func()) *Writer {
	t.Helper()
	revisions, err := FillRegistry(t.Context(), v, z, length)
	if err != nil {
		t.Fatal(err)
	}
	work := Work{Size: z, Length: length}
	p, err := work.newKubeWriter(t.Context(), &launch.Cluster{Members: []*launch.Member{v}}, revisions)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.close)
	var once sync.Once
	if err := p.run(t.Context(), length, func() { once.Do(begun) }); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestKubeWriter holds that each write is done once, conflicts as planned, although the server
// refuses some and does not say of all whether they were done.
func TestKubeWriter(t *testing.T) {
	const length = time.Second
	r, v := startRegistry(t)
	r.mu.refuses = true
	p := written(t, v, smallCluster, length, func() {})
	due := 0
	for k, f := range p.Flows {
		due += f.Before(length)
		if n := f.Before(length); f.puts+f.deletes != n || f.Latencies.Count() != n {
			t.Errorf("of %d writes of a %v %d were done and %d timed",
				n, kubeobject.Kind(k), f.puts+f.deletes, f.Latencies.Count())
		}
	}
	if due != 490 || p.Written() != due || r.mu.applied != due {
		t.Errorf("%d writes were due, %d were done, and the server did %d", due, p.Written(), r.mu.applied)
	}
	if want := (p.updates + updatesPerConflict - 1) / updatesPerConflict; p.conflicts != want || want < 5 || p.refusals == 0 {
		t.Errorf("%d updates met %d conflicts, want %d, and %d refusals", p.updates, p.conflicts, want, p.refusals)
	}
	keys, _, err := ReadRegistry(t.Context(), v)
	if want := 2*smallCluster.Nodes + smallCluster.Pods + p.Grown() + smallCluster.Events; err != nil || keys != want {
		t.Errorf("there are %d objects, want %d: %v", keys, want, err)
	}
}

// TestKubeWriterStalled holds that all writes count that are due while the server stands still,
// also those that never begin.
func TestKubeWriterStalled(t *testing.T) {
	const length = 300 * time.Millisecond
	r, v := startRegistry(t)
	r.held = make(chan struct{})
	z := smallCluster
	z.Nodes, z.Renewals = 3000, 10_000
	p := written(t, v, z, length, func() { time.AfterFunc(2*length, func() { close(r.held) }) })
	f := p.Flows[kubeobject.Lease]
	if f.Next >= 3000 || f.Latencies.Count() != 3000 || f.Latencies.Percentile(1) < length-50*time.Millisecond {
		t.Errorf("%d renewals of 3000 began, %d are timed, the longest with %v",
			f.Next, f.Latencies.Count(), f.Latencies.Percentile(1))
	}
	if p.Longest < length {
		t.Errorf("no lease was without renewal for longer than %v", p.Longest)
	}
}

// TestPodWrites holds that each pod is created, then updated and deleted in the end, and that there
// are always as many.
func TestPodWrites(t *testing.T) {
	z := smallCluster
	lives := map[int][]Step{}
	for n := range WritesPerPod * 1000 {
		s, pod := z.podWrite(n)
		lives[pod] = append(lives[pod], s)
	}
	for pod := z.Pods; pod < 1000-z.Churn*3; pod++ {
		if want := []Step{Create, Update, Update, Update, Update, Update, Remove}; !slices.Equal(lives[pod], want) {
			t.Fatalf("pod %d is written by %v", pod, lives[pod])
		}
	}
}

// TestReadPages holds that all objects are read in pages from a server without RangeStream.
func TestReadPages(t *testing.T) {
	r, v := startRegistry(t)
	const objects = 2*startPageKeys + 7
	for n := range objects {
		r.mu.objects[fmt.Sprintf("/registry/%08d", n)] = 1
	}
	if keys, took, err := ReadRegistry(t.Context(), v); keys != objects || took <= 0 || err != nil {
		t.Errorf("%d of %d objects were read in %v: %v", keys, objects, took, err)
	}
}
