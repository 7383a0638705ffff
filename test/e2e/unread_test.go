package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/servertest"
)

// TestUnreadAnswersIntegration leaves lists of three times the budget unread, on every way in. The member
// stays small, other clients list and watch the same keys, and the late readers get everything.
func TestUnreadAnswersIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it writes 50 MB")
	}
	s := servertest.Start(t, "--answer-budget-bytes=8MiB", "--block-cache-bytes=8MiB", "--enable-pprof")
	c := client(t, s.Endpoint())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	values, random := make([][]byte, 50), rand.NewChaCha8([32]byte{})
	for i := range values {
		values[i] = make([]byte, 480_000)
		_, _ = random.Read(values[i])
		if _, err := c.Txn(within(t)).Then(clientv3.OpPut(fmt.Sprintf("k%02d", i), string(values[i])),
			clientv3.OpPut(fmt.Sprintf("long/%02d%x", i, values[i][:240_000]), "")).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	check := func(what string, kvs []*mvccpb.KeyValue, err error) {
		t.Helper()
		if err != nil || len(kvs) != len(values) {
			t.Fatalf("%s: %d keys, %v", what, len(kvs), err)
		}
		for i, kv := range kvs {
			if !bytes.Equal(kv.Value, values[i]) {
				t.Fatalf("%s: wrong value of %s", what, kv.Key)
			}
		}
	}
	checkJSON := func(what string, r io.Reader) {
		t.Helper()
		type list struct{ Kvs []struct{ Key, Value []byte } }
		var got struct {
			list
			Responses []struct {
				Range list `json:"response_range"`
			}
		}
		err := json.NewDecoder(r).Decode(&got)
		if len(got.Responses) == 1 {
			got.list = got.Responses[0].Range
		}
		var kvs []*mvccpb.KeyValue
		for _, kv := range got.Kvs {
			kvs = append(kvs, &mvccpb.KeyValue{Key: kv.Key, Value: kv.Value})
		}
		check(what, kvs, err)
	}
	const all = `{"key":"aw==","range_end":"bA=="}` // from k to l
	post := func(path, body string) io.Reader {
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.Endpoint()+path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		answer, err := http.DefaultClient.Do(r)
		if err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%s: %v, %v", path, answer, err)
		}
		t.Cleanup(func() { _ = answer.Body.Close() })
		return answer.Body
	}
	conn, err := grpc.NewClient(strings.TrimPrefix(s.Endpoint(), "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(1<<16), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	call := func(method string, request proto.Message) grpc.ClientStream {
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		if err == nil {
			_ = stream.SendMsg(request) // the error comes with the answer
			_, err = stream.Header()
		}
		if err != nil {
			t.Fatalf("%s: %v", method, err)
		}
		return stream
	}

	before := liveHeapBytes(t, s.Endpoint())
	var list, txn, socket io.Reader
	var overGRPC, level grpc.ClientStream
	for range 8 {
		list = post("/v3/kv/range", all)
		txn = post("/v3/kv/txn", `{"success":[{"request_range":`+all+`}]}`)
		ws, _, err := websocket.Dial(ctx, s.Endpoint()+"/v3/kv/range", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer ws.CloseNow()
		ws.SetReadLimit(-1)
		if err = ws.Write(ctx, websocket.MessageText, []byte(all)); err == nil {
			_, socket, err = ws.Reader(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		level = call(holdfastpb.Browse_Level_FullMethodName, &holdfastpb.LevelRequest{Prefix: []byte("long/"), Limit: 1000})
		call(holdfastpb.Browse_Search_FullMethodName, &holdfastpb.SearchRequest{Prefix: []byte("long/"), Text: "long"})
		for range 4 {
			overGRPC = call(pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
		}
	}
	got, err := c.Get(within(t), "k", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	check("a list beside the unread ones", got.Kvs, nil)
	// Each of the 56 unread lists has 24 MB.
	grown := liveHeapBytes(t, s.Endpoint()) - before
	t.Logf("the live heap has grown by %d MiB", grown>>20)
	if grown > 96<<20 {
		t.Error("that is more than 96 MiB")
	}

	var watched []*mvccpb.KeyValue
	for events := c.Watch(within(t), "k", clientv3.WithPrefix(), clientv3.WithRev(1)); len(watched) < len(values) && err == nil; {
		r, ok := <-events
		if err = r.Err(); !ok {
			err = io.ErrUnexpectedEOF
		}
		for _, e := range r.Events {
			watched = append(watched, e.Kv)
		}
	}
	check("a watch", watched, err)
	watched = nil
	for lines := json.NewDecoder(post("/v3/watch", `{"create_request":{"key":"aw==","range_end":"bA==","start_revision":1}}`)); len(watched) < len(values) && err == nil; {
		var line struct {
			Result struct {
				Events []struct{ Kv struct{ Value []byte } }
			}
		}
		err = lines.Decode(&line)
		for _, e := range line.Result.Events {
			watched = append(watched, &mvccpb.KeyValue{Value: e.Kv.Value})
		}
	}
	check("a watch as JSON", watched, err)

	if _, err := c.Delete(within(t), "k", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	checkJSON("a list as JSON", list)
	checkJSON("a transaction as JSON", txn)
	checkJSON("a list over a WebSocket", socket)
	late := &pb.RangeResponse{}
	err = overGRPC.RecvMsg(late)
	check("a list over gRPC", late.Kvs, err)
	page := &holdfastpb.LevelResponse{}
	if err := level.RecvMsg(page); err != nil || len(page.Names) != 1 || !page.More {
		t.Errorf("a page of long names has %d, more: %v; %v", len(page.Names), page.More, err)
	}

	s.Stop() // most of the answers are still unread
	if strings.Contains(s.Output(), "closing the store failed") {
		t.Error("the store was closed before the views of unread answers")
	}
}

// liveHeapBytes returns the heap of a member with --enable-pprof after garbage collections. Unlike
// resident memory, it does not depend on when the collector last ran.
func liveHeapBytes(t *testing.T, endpoint string) int64 {
	t.Helper()
	least := int64(math.MaxInt64)
	for range 3 { // pools are emptied by the second collection
		_, rest, _ := strings.Cut(servertest.Page(t, within(t), endpoint+"/debug/pprof/heap?gc=1&debug=1"), "# HeapAlloc = ")
		var n int64
		if _, err := fmt.Sscan(rest, &n); err != nil {
			t.Fatalf("the heap profile has no HeapAlloc: %v", err)
		}
		least = min(least, n)
	}
	return least
}
