package failback

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"holdfast/internal/lib/throttle"
	"holdfast/internal/testkit/servertest"
)

// TestTogetherModel: requests for several revisions may arrive in any order. Each of them changes nothing unless the target is at the
// revision before, and then it makes its revision (G1).
func TestTogetherModel(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	sent := 0
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		source, target := newModel(), newModel()
		var o order
		for range 30 {
			var some []Revision
			for range 1 + r.IntN(12) {
				var made []*mvccpb.Event
				if key := fmt.Appendf(nil, "%c%03d", 'a'+r.IntN(2), r.IntN(200)); r.IntN(3) > 0 {
					_, made = source.do(&pb.TxnRequest{Success: []*pb.RequestOp{deleteOp(key, nil)}})
				} else if txn := randomTxn(r, 2); acceptable(txn, 40) == nil {
					_, made = source.do(txn)
				}
				if len(made) > 0 {
					some = append(some, Revision{source.revision, made})
				}
			}
			for len(some) > 0 {
				requests := o.planPipeline(some)
				if len(requests) == 0 {
					repeat(t, target, some[0], 40)
					o.advance(some[0])
					some = some[1:]
					continue
				}
				sent += len(requests)
				for at := 0; at < len(requests); {
					i := at + r.IntN(len(requests)-at)
					done, made := target.do(requests[i])
					if done != (i == at) {
						t.Fatalf("seed %d: revision %d is made %v at revision %d, by %v", seed, some[i].Number, done, some[at].Number-1, requests[i].Compare)
					}
					if done {
						sameChanges(t, some[i].Changes, made)
						o.advance(some[i])
						at++
					}
				}
				some = some[len(requests):]
			}
			if t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
	}
	if sent < 5_000 {
		t.Errorf("only %d requests were sent together", sent)
	}
}

// TestWindowLimitsWaste: however often requests overtake each other, a revision costs the target at most two. Without
// overtaking, the window opens fully.
func TestWindowLimitsWaste(t *testing.T) {
	t.Parallel()
	for _, percent := range []int{0, 1, 10, 50, 100} {
		r := rand.New(rand.NewPCG(1, uint64(percent)))
		var w window
		requests, revisions := 0, 0
		for revisions < 10_000 {
			sent, made := w.size(), 0
			for made < sent && (made == sent-1 || r.IntN(100) >= percent) {
				made++
			}
			w.adjust(sent, made)
			requests, revisions = requests+1+sent, revisions+1+made // replayBatch sends the first revision alone
		}
		if requests > 2*revisions || percent == 0 && w.size() != maxInflight {
			t.Errorf("with %d%% overtaking: %d requests for %d revisions, and a window of %d", percent, requests, revisions, w.size())
		}
	}
}

// BenchmarkReturn measures how many revisions of single keys an etcd repeats in a second.
func BenchmarkReturn(b *testing.B) {
	e := servertest.StartEtcd(b)
	if _, err := servertest.Client(b, e.Endpoint()).Put(b.Context(), "first", ""); err != nil {
		b.Fatal(err)
	}
	s := servertest.Start(b, "--follow="+e.Endpoint())
	if r := servertest.Run(b, "", "follow", "cutover", "--force", "--max-hold=20s", "--endpoints="+s.Endpoint()); r.Code != 0 {
		b.Fatalf("follow cutover: %+v", r)
	}
	cluster := servertest.Client(b, s.Endpoint())
	revisions := 0
	for b.Loop() {
		key := fmt.Sprint("key", revisions%1000)
		var err error
		if revisions%7 == 6 {
			_, err = cluster.Delete(b.Context(), fmt.Sprint("key", (revisions-500)%1000))
		} else {
			_, err = cluster.Put(b.Context(), key, "value")
		}
		if err != nil {
			b.Fatal(err)
		}
		revisions++
	}
	open := func(user, password string) (*clientv3.Client, error) {
		return clientv3.New(clientv3.Config{Endpoints: []string{e.Endpoint()}, Username: user, Password: password, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(distant)}})
	}
	began := time.Now()
	result, err := Run(b.Context(), Options{Cluster: cluster, Open: open, MaxHold: 5e9, Progress: func(string, ...any) {}, Warn: b.Logf})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(revisions)/time.Since(began).Seconds(), "revisions/s")
	b.Logf("%+v", result)
}

// distant lets an answer take as long as from an etcd with members at several places.
func distant(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
	err := invoke(ctx, method, request, reply, conn, o...)
	throttle.Sleep(ctx, 4*time.Millisecond)
	return err
}
