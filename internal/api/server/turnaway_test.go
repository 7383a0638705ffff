package server

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"holdfast/internal/api/jsonapi"
	"holdfast/internal/cluster/health"
	"holdfast/internal/config"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// healthSwitch is the health of a member, as a test sets it.
type healthSwitch struct {
	mu      sync.Mutex
	state   health.State
	changed chan struct{}
}

// alone is the state of a member that turns clients away without word of a majority.
var alone = health.State{Fault: health.CutOff, TurnsAway: true}

func newHealthSwitch(state health.State) *healthSwitch {
	return &healthSwitch{state: state, changed: make(chan struct{})}
}

func (h *healthSwitch) get() (health.State, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.state, h.changed
}

func (h *healthSwitch) set(state health.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.changed)
	h.state, h.changed = state, make(chan struct{})
}

// encoded returns a message with these encoded fields.
func encoded(fields []byte) proto.Message {
	m := new(emptypb.Empty)
	m.ProtoReflect().SetUnknown(fields)
	return m
}

// sendOne sends one request to a method of any kind.
func sendOne(t *testing.T, ctx context.Context, conn *grpc.ClientConn, method string, request proto.Message) grpc.ClientStream {
	t.Helper()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = stream.SendMsg(request), stream.CloseSend() // RecvMsg has the error
	return stream
}

// An unhealthy member refuses each of etcd's calls that needs a majority before it asks the node, and serves the others.
func TestUnhealthyRefusals(t *testing.T) {
	f := newFakeNode(t)
	f.propose = func(_ context.Context, c command.Command) (machine.Reply, error) {
		t.Errorf("a command of kind %v is proposed", c.Kind)
		return machine.Reply{}, nil
	}
	_, address := serve(t, f, Options{Health: newHealthSwitch(alone).get})
	conn := dial(t, address)
	refused := func(method string, request proto.Message) bool {
		return errors.Is(sendOne(t, timeout(t), conn, method, request).RecvMsg(new(emptypb.Empty)), errTryAnother)
	}
	linearizable, serializable := &pb.RangeRequest{Key: []byte("a")}, &pb.RangeRequest{Key: []byte("a"), Serializable: true}
	requests := map[string][2]proto.Message{ // one that needs a majority, and one that does not
		"Range": {linearizable, serializable}, "RangeStream": {linearizable, serializable},
		"Txn":        {&pb.TxnRequest{Failure: []*pb.RequestOp{rangeOf(linearizable)}}, &pb.TxnRequest{Success: []*pb.RequestOp{rangeOf(serializable)}}},
		"Put":        {&pb.PutRequest{Key: []byte("a")}},
		"MemberList": {&pb.MemberListRequest{Linearizable: true}, &pb.MemberListRequest{}},
	}
	for _, row := range rpcs() {
		name := row.name[strings.LastIndex(row.name, "/")+1:]
		pair, listed := requests[name]
		switch {
		case strings.HasPrefix(row.name, "/holdfast.") || name == "MoveLeader" || name == "Downgrade":
			continue
		case strings.HasPrefix(row.name, "/grpc.health.") || slices.Contains([]string{"Status", "Defragment", "Hash", "HashKV", "Snapshot"}, name):
			pair[1] = encoded(nil)
		case !listed:
			pair[0] = encoded(nil)
		}
		if pair[0] != nil && !refused(row.name, pair[0]) {
			t.Errorf("%s is not refused", row.name)
		}
		if pair[1] != nil && refused(row.name, pair[1]) {
			t.Errorf("%s is refused although it needs no majority", row.name)
		}
	}
	if f.readsMade() > 0 {
		t.Errorf("%d calls have waited for a read index", f.readsMade())
	}
}

// clientv3 takes writes of every size to the healthy member, with and without word of a majority.
func TestClientMovesToHealthyMember(t *testing.T) {
	for _, elsewhere := range []bool{false, true} {
		sick, well, state := newAppliedNode(t), newAppliedNode(t), newHealthSwitch(health.State{})
		_, one := serve(t, sick, Options{Health: state.get})
		_, other := serve(t, well, Options{})
		for _, size := range []int{1, 300 << 10} {
			state.set(health.State{})
			c := client(t, one)
			c.SetEndpoints(one, other)
			put := func() {
				if _, err := c.Put(timeout(t), "a", strings.Repeat("x", size)); err != nil {
					t.Fatalf("a put of %d bytes, with word of a majority (%v): %v", size, elsewhere, err)
				}
			}
			for a, b := sick.KV().Revision(), well.KV().Revision(); sick.KV().Revision() == a || well.KV().Revision() == b; {
				put()
			}
			state.set(health.State{Fault: health.LogStalled, TurnsAway: true, MajorityElsewhere: elsewhere})
			a, b := sick.KV().Revision(), well.KV().Revision()
			for range 4 {
				put()
			}
			if a, b = sick.KV().Revision()-a, well.KV().Revision()-b; a != 0 || b != 4 {
				t.Errorf("of 4 puts, the unhealthy member has applied %d and the healthy one %d", a, b)
			}
		}
	}
}

// Commands and migrations can tell each kind of refusal from a member that is down.
func TestRefusalsAreRecognized(t *testing.T) {
	for _, elsewhere := range []bool{false, true} {
		_, address := serve(t, newFakeNode(t), Options{Health: newHealthSwitch(health.State{Fault: health.CutOff, TurnsAway: true, MajorityElsewhere: elsewhere}).get})
		if _, err := pb.NewKVClient(dial(t, address)).Put(timeout(t), &pb.PutRequest{Key: []byte("a")}); !health.IsRefusal(err.Error()) {
			t.Errorf("with word of a majority (%v), a put fails with %v", elsewhere, err)
		}
	}
}

// Streams end with a plain Unavailable. A waiting Lock or Campaign fails with an error that no client repeats, and its
// key is deleted when that is possible.
func TestUnhealthyEndsStreamsAndWaits(t *testing.T) {
	n, state := newAppliedNode(t), newHealthSwitch(health.State{})
	mustLock(t, contenders(t, n, n.apply), 1)
	_, address := serve(t, n, Options{Health: state.get})
	conn, ctx := dial(t, address), timeout(t)
	watch := sendOne(t, ctx, conn, pb.Watch_Watch_FullMethodName, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}})
	observe := sendOne(t, ctx, conn, "/v3electionpb.Election/Observe", encoded(lockRequest("l", 0)))
	keepAlive, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	if err = errors.Join(err, keepAlive.Send(&pb.LeaseKeepAliveRequest{ID: 1})); err != nil {
		t.Fatal(err)
	}
	streams := []grpc.ClientStream{watch, observe, keepAlive}
	for _, stream := range streams {
		if err := stream.RecvMsg(new(emptypb.Empty)); err != nil {
			t.Fatal(err)
		}
	}
	awaitRevisions := func(before, more int64) {
		for int64(n.KV().Revision()) < before+more && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
	}
	before := int64(n.KV().Revision())
	waits := []grpc.ClientStream{sendOne(t, ctx, conn, "/v3lockpb.Lock/Lock", encoded(lockRequest("l", 2))),
		sendOne(t, ctx, conn, "/v3electionpb.Election/Campaign", encoded(lockRequest("l", 3)))}
	awaitRevisions(before, 2)
	state.set(alone)
	for i, stream := range streams {
		if err := stream.RecvMsg(new(emptypb.Empty)); status.Code(err) != codes.Unavailable || !errors.Is(err, errStreamMoves) {
			t.Errorf("stream %d ends with %v", i, err)
		}
	}
	for i, stream := range waits {
		if err := stream.RecvMsg(new(emptypb.Empty)); status.Code(err) != codes.Unknown || !errors.Is(err, errWaitEnded) {
			t.Errorf("wait %d ends with %v", i, err)
		}
	}
	if awaitRevisions(before, 4); ctx.Err() != nil {
		t.Error("the keys of the waiting calls stay")
	}
}

// After three election timeouts without a leader, a call that requires one gets etcd's error, and a login waits as in etcd.
func TestUnhealthyWithoutLeader(t *testing.T) {
	f := newFakeNode(t)
	_, address := serve(t, f, Options{Health: newHealthSwitch(alone).get, Settings: config.Config{ElectionTimeout: time.Hour}})
	conn := dial(t, address)
	for since, want := range map[time.Duration][2]error{2 * time.Hour: {errTryAnother, errTryAnother}, 3 * time.Hour: {rpctypes.ErrGRPCNoLeader, rpctypes.ErrGRPCAuthNotEnabled}} {
		f.set(func(f *fakeNode) { f.mu.status.Leader, f.mu.status.Leaderless = 0, time.Now().Add(-since) })
		_, required := pb.NewKVClient(conn).Put(clientv3.WithRequireLeader(timeout(t)), &pb.PutRequest{Key: []byte("a")})
		_, plain := pb.NewKVClient(conn).Put(timeout(t), &pb.PutRequest{Key: []byte("a")})
		_, login := pb.NewAuthClient(conn).Authenticate(timeout(t), &pb.AuthenticateRequest{Name: "a"})
		if !errors.Is(required, want[0]) || !errors.Is(login, want[1]) || !errors.Is(plain, errTryAnother) {
			t.Errorf("after %v: a put that requires a leader: %v; a login: %v; a put: %v", since, required, login, plain)
		}
	}
}

// JSON clients get 503 with Retry-After and the reason. A timeout has no such header, since the write may be applied.
func TestUnhealthyOverJSON(t *testing.T) {
	f, state := newFakeNode(t), newHealthSwitch(alone)
	f.propose = func(context.Context, command.Command) (machine.Reply, error) {
		return machine.Reply{}, context.DeadlineExceeded
	}
	s, _ := serve(t, f, Options{Health: state.get})
	g, err := jsonapi.New(jsonapi.Config{Conn: s.Local(), MaxRequestBytes: 1 << 20, Claim: s.Claim, Address: ClientAddress})
	if err != nil {
		t.Fatal(err)
	}
	web := httptest.NewServer(g)
	defer web.Close()
	check := func(path, body, retryAfter string) {
		r, err := web.Client().Post(web.URL+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusServiceUnavailable || r.Header.Get("Retry-After") != retryAfter {
			t.Errorf("%s: %s, with Retry-After %q", path, r.Status, r.Header.Get("Retry-After"))
		}
		if stream := path != "/v3/kv/put"; r.Close != stream {
			t.Errorf("%s: the connection is closed: %v", path, r.Close)
		}
	}
	check("/v3/kv/put", `{"key":"YQ=="}`, "1")
	check("/v3/watch", `{"create_request":{"key":"YQ=="}}`, "1")
	check("/v3/lease/keepalive", `{"ID":"1"}`, "1")
	for _, path := range []string{"/v3/kv/put", "/v3/watch"} { // Patroni leaves a member only if its connection fails
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, web.URL+path, strings.NewReader(`{"key":"YQ=="}`))
		r.Header.Set("User-Agent", "Patroni/3.0.2 Python/3.11.2 Linux")
		if a, err := web.Client().Do(r); err == nil {
			a.Body.Close()
			t.Errorf("%s: Patroni gets %s", path, a.Status)
		}
	}
	state.set(health.State{})
	check("/v3/kv/put", `{"key":"YQ=="}`, "")
}

// A healthy member takes over a stream that requires a leader during an election, but not when that has lasted too long.
func TestStreamMovesDuringElection(t *testing.T) {
	f := newFakeNode(t)
	_, address := serve(t, f, Options{Health: newHealthSwitch(health.State{}).get, Settings: config.Config{ElectionTimeout: time.Hour}})
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}}
	for since, want := range map[time.Duration]error{2 * time.Hour: nil, 3 * time.Hour: rpctypes.ErrGRPCNoLeader} {
		f.set(func(f *fakeNode) { f.mu.status.Leader, f.mu.status.Leaderless = 0, time.Now().Add(-since) })
		stream := sendOne(t, clientv3.WithRequireLeader(timeout(t)), dial(t, address), pb.Watch_Watch_FullMethodName, create)
		if err := stream.RecvMsg(new(emptypb.Empty)); !errors.Is(err, want) {
			t.Errorf("after %v without a leader: %v", since, err)
		}
	}
}
