package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/servertest"
)

// together runs do n times concurrently.
func together(n int, do func(i int)) {
	var group sync.WaitGroup
	for i := range n {
		group.Go(func() { do(i) })
	}
	group.Wait()
}

// send posts a body and returns the size of the answer. The member may refuse it before it has arrived.
func (g abusiveClient) send(path, body string) (size int64) {
	r, err := http.NewRequestWithContext(g.ctx, http.MethodPost, g.server.Endpoint()+path, strings.NewReader(body))
	if err != nil {
		g.Error(err)
		return 0
	}
	r.Header.Set("Content-Type", "application/json")
	if a, err := http.DefaultClient.Do(r); err == nil {
		size, _ = io.Copy(io.Discard, a.Body)
		_ = a.Body.Close()
	}
	return size
}

func emptyCompares(n int) string { return `{"compare":[` + strings.Repeat("{},", n) + "{}]}" }

// memoryLoad is a load under which the memory of a member is measured.
type memoryLoad struct {
	name string
	run  func(g abusiveClient)
}

// requestLoads are requests within the size limit that take much more memory when they are decoded.
// The last one enables authentication.
var requestLoads = []memoryLoad{
	{"JSON", func(g abusiveClient) {
		for _, body := range []string{emptyCompares(880_000), emptyCompares(120_000)} {
			together(8, func(int) { g.send("/v3/kv/txn", body) })
		}
	}},
	{"nested JSON", func(g abusiveClient) {
		body := strings.Repeat(`{"success":[{"request_txn":`, 3000) + `{}` + strings.Repeat(`}]}`, 3000)
		together(100, func(int) { g.send("/v3/kv/txn", body) })
	}},
	{"WebSockets", func(g abusiveClient) {
		body := []byte(emptyCompares(880_000))
		together(8, func(int) {
			c, _, err := websocket.Dial(g.ctx, g.server.Endpoint()+"/v3/kv/txn", nil)
			if err != nil {
				g.Error(err)
				return
			}
			defer c.CloseNow()
			_ = c.Write(g.ctx, websocket.MessageText, body)
			_, _, _ = c.Read(g.ctx)
		})
	}},
	{"protobuf", func(g abusiveClient) {
		request := &pb.StatusRequest{}
		request.ProtoReflect().SetUnknown(bytes.Repeat([]byte{1<<3 | 2, 0}, 1_000_000)) // empty steps
		conn := g.conn()
		together(16, func(int) { _ = conn.Invoke(g.ctx, "/holdfast.v1.Cluster/Change", request, &pb.StatusRequest{}) })
	}},
	{"compressed logins that wait", func(g abusiveClient) {
		withUsers(g, g.server.Endpoint())
		users, request := pb.NewAuthClient(g.conn()), &pb.AuthenticateRequest{Name: strings.Repeat("x", 2_000_000)}
		err := g.crowd(100, func(ctx context.Context, _ int) error {
			if _, err := users.Authenticate(ctx, request, grpc.UseCompressor(gzip.Name)); !strings.Contains(err.Error(), "authentication failed") {
				return err
			}
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), "too many requests") {
			g.Errorf("the logins end with %v", err)
		}
	}},
}

// fill writes n random values of 500 kB, under keys that are padded by so many bytes.
func (g abusiveClient) fill(prefix string, n, padding int) {
	kv, random := pb.NewKVClient(g.conn()), rand.NewChaCha8([32]byte{})
	for i := range n {
		content := make([]byte, 500_000)
		_, _ = random.Read(content)
		if _, err := kv.Put(g.ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "%s%03d%x", prefix, i, content[:padding/2]), Value: content[padding:]}); err != nil {
			g.Fatal(err)
		}
	}
}

// answerLoads are the loads with lists of 100 MB and more.
var answerLoads = []memoryLoad{
	{"writing 400 MB", func(g abusiveClient) {
		g.fill("k", 600, 0)
		g.fill("long/", 200, 500_000)
	}},
	{"8 JSON lists", func(g abusiveClient) {
		together(8, func(int) {
			if n := g.send("/v3/kv/range", `{"key":"aw==","range_end":"bA==","limit":200}`); n < 133e6 {
				g.Errorf("a list has %d bytes", n)
			}
		})
	}},
	{"30 gRPC lists", func(g abusiveClient) { g.lists(30, &pb.RangeRequest{Limit: 200}) }},
	{"a list of 300 MB", func(g abusiveClient) { g.lists(1, &pb.RangeRequest{Limit: 600}) }},
	{"8 sorted lists of 50 MB", func(g abusiveClient) {
		g.lists(8, &pb.RangeRequest{Limit: 100, SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND})
	}},
	{"8 unread pages of long keys", func(g abusiveClient) {
		for range 8 {
			page, err := holdfastpb.NewBrowseClient(g.conn()).Level(g.ctx, &holdfastpb.LevelRequest{Prefix: []byte("long/"), Limit: 1000})
			if err == nil {
				_, err = page.Header()
			}
			if err != nil {
				g.Error(err)
			}
		}
	}},
	{"900 lists of 1 MB", func(g abusiveClient) { g.lists(900, &pb.RangeRequest{Limit: 2}) }},
	{"900 lists of one value of 1 MB", func(g abusiveClient) {
		// A reader holds the block of the store that it has reached, and a block is at least as large as a value.
		put := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1_000_000)}
		_, _ = rand.NewChaCha8([32]byte{}).Read(put.Value)
		if _, err := pb.NewKVClient(g.conn()).Put(g.ctx, put); err != nil {
			g.Fatal(err)
		}
		g.lists(900, &pb.RangeRequest{Limit: 1})
	}},
	{"400 large puts at once", func(g abusiveClient) {
		put := &pb.PutRequest{Key: []byte("put"), Value: make([]byte, 1_500_000)}
		_, _ = rand.NewChaCha8([32]byte{}).Read(put.Value)
		var done atomic.Int64
		together(20, func(int) {
			kv := pb.NewKVClient(g.conn())
			together(20, func(int) {
				if _, err := kv.Put(g.ctx, put); err != nil {
					g.refused(err, codes.ResourceExhausted, "etcdserver: too many requests")
				} else {
					done.Add(1)
				}
			})
		})
		if done.Load() == 0 {
			g.Error("all are refused")
		}
	}},
}

// lists reads the keys from k on, n times at once.
func (g abusiveClient) lists(n int, r *pb.RangeRequest) {
	r.Key, r.RangeEnd = []byte("k"), []byte("l")
	together(n, func(int) {
		if got, err := pb.NewKVClient(g.conn()).Range(g.ctx, r); err != nil || int64(len(got.Kvs)) != r.Limit {
			g.Errorf("%d keys, %v", len(got.GetKvs()), err)
		}
	})
}

// TestSmallMemoryIntegration: a member that knows that it has 512 MiB stays below that, whatever requests it gets.
// With MEMORY_LISTS=1 it also serves answerLoads, for which the test needs some gigabytes.
func TestSmallMemoryIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes several seconds")
	}
	const limit = 512 << 20
	s := startServer(t, "--memory-bytes=512MiB")
	if page := servertest.Page(t, within(t), s.Endpoint()+"/metrics"); !strings.Contains(page, "go_gc_gomemlimit_bytes 3.") && !strings.Contains(page, "go_gc_gomemlimit_bytes 4.") {
		t.Error("Go's runtime has no limit of 300 to 500 MB")
	}
	loads := requestLoads
	if servertest.FromEnv(t, "MEMORY_LISTS", 0) != 0 {
		loads = append(answerLoads, loads...)
	}
	for _, load := range loads {
		t.Run(load.name, func(t *testing.T) {
			resetPeak(t, s.Pid())
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			load.run(abusiveClient{t, s, ctx})
			peak := peakBytes(t, s.Pid())
			t.Logf("the peak is %d MiB", peak>>20)
			if peak > limit || !s.Alive() {
				t.Errorf("that is more than %d MiB, or the member has ended", limit>>20)
			}
		})
	}
}
