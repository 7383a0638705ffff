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
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"holdfast/internal/api/jsonapi"
	"holdfast/internal/api/ports"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/health"
	"holdfast/internal/config"
	"holdfast/internal/lib/clientkind"
	"holdfast/internal/lib/tlsconf"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/testkit/memnet"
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

func (h *healthSwitch) get() (health.Verdict, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return health.VerdictOf(h.state), h.changed
}

func (h *healthSwitch) set(state health.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.changed)
	h.state, h.changed = state, make(chan struct{})
}

// asClientV3 has the calls of a plain gRPC connection look like those of clientv3, without its retries.
func asClientV3(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataClientAPIVersionKey, "3.7")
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
		err := sendOne(t, asClientV3(timeout(t)), conn, method, request).RecvMsg(new(emptypb.Empty))
		return errors.Is(err, rpcerror.ErrTryAnother)
	}
	linearizable, serializable := &pb.RangeRequest{Key: []byte("a")}, &pb.RangeRequest{Key: []byte("a"), Serializable: true}
	requests := map[string][2]proto.Message{ // one that needs a majority, and one that does not
		"Range":      {linearizable, serializable},
		"Txn":        {&pb.TxnRequest{Failure: []*pb.RequestOp{rangeOf(linearizable)}}, &pb.TxnRequest{Success: []*pb.RequestOp{rangeOf(serializable)}}},
		"Put":        {&pb.PutRequest{Key: []byte("a")}},
		"MemberList": {&pb.MemberListRequest{Linearizable: true}, &pb.MemberListRequest{}},
	}
	for _, m := range New(f, Options{}).methods {
		name := m.name
		pair, listed := requests[name]
		switch {
		case strings.HasPrefix(m.full, "/holdfast.") || slices.Contains([]string{"MoveLeader", "Downgrade", "RangeStream", "Observe"}, name):
			continue
		case strings.HasPrefix(m.full, "/grpc.health.") || slices.Contains([]string{"Status", "Defragment", "Hash", "HashKV", "Snapshot"}, name):
			pair[1] = encoded(nil)
		case !listed:
			pair[0] = encoded(nil)
		}
		if pair[0] != nil && !refused(m.full, pair[0]) {
			t.Errorf("%s is not refused", m.full)
		}
		if pair[1] != nil && refused(m.full, pair[1]) {
			t.Errorf("%s is refused although it needs no majority", m.full)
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

// Only the clients that are known to repeat a call or to resume a watch are refused.
func TestWhoIsRefused(t *testing.T) {
	_, address := serve(t, newAppliedNode(t), Options{Health: newHealthSwitch(alone).get})
	version, proxy := rpctypes.MetadataClientAPIVersionKey, tlsconf.ProxyHeader
	requests := map[string]proto.Message{
		"KV/Put":               &pb.PutRequest{Key: []byte("a")},
		"KV/RangeStream":       &pb.RangeRequest{Key: []byte("a")},
		"Watch/Watch":          &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{}}},
		"Lease/LeaseKeepAlive": &pb.LeaseKeepAliveRequest{ID: 1},
	}
	all := []string{"KV/Put", "Watch/Watch", "Lease/LeaseKeepAlive"}
	for name, c := range map[string]struct {
		agent            string
		headers, refused []string
	}{
		"grpc-go alone":           {},
		"clientv3":                {"", []string{version, "3.5"}, all},
		"grpc-proxy":              {"", []string{version, "3.7", proxy, "1"}, []string{"Watch/Watch"}},
		"grpc-proxy for clientv3": {"", []string{version, "3.7", proxy, "1", clientkind.GoCallerHeader, "1"}, all},
		"a migration":             {clientkind.OwnAgent, nil, all},
	} {
		conn, ctx := dial(t, address, grpc.WithUserAgent(c.agent)), metadata.AppendToOutgoingContext(timeout(t), c.headers...)
		for method, request := range requests {
			err := sendOne(t, ctx, conn, "/etcdserverpb."+method, request).RecvMsg(new(emptypb.Empty))
			if (err != nil) != slices.Contains(c.refused, method) || err != nil && !health.IsRefusal(err.Error()) {
				t.Errorf("%s, %s: %v", name, method, err)
			}
		}
	}
}

// After three election timeouts without a leader, a call that requires one gets etcd's error, and others are refused.
func TestUnhealthyWithoutLeader(t *testing.T) {
	f := newFakeNode(t)
	_, address := serve(t, f, Options{Health: newHealthSwitch(alone).get, Settings: config.Config{ElectionTimeout: time.Hour}})
	conn := dial(t, address)
	for since, want := range map[time.Duration][2]error{
		2 * time.Hour: {rpcerror.ErrTryAnother, rpcerror.ErrTryAnother},
		3 * time.Hour: {rpctypes.ErrGRPCNoLeader, rpcerror.ErrTryAnother},
	} {
		f.set(func(f *fakeNode) { f.mu.status.Leader, f.mu.status.Leaderless = 0, time.Now().Add(-since) })
		_, required := pb.NewKVClient(conn).Put(clientv3.WithRequireLeader(asClientV3(timeout(t))), &pb.PutRequest{Key: []byte("a")})
		_, plain := pb.NewKVClient(conn).Put(asClientV3(timeout(t)), &pb.PutRequest{Key: []byte("a")})
		_, login := pb.NewAuthClient(conn).Authenticate(asClientV3(timeout(t)), &pb.AuthenticateRequest{Name: "a"})
		if !errors.Is(required, want[0]) || !errors.Is(login, want[1]) || !errors.Is(plain, rpcerror.ErrTryAnother) {
			t.Errorf("after %v: a put that requires a leader: %v; a login: %v; a put: %v", since, required, login, plain)
		}
	}
}

// JSON clients are served as by etcd. The console gets the reason at once, and Patroni's connection is closed.
func TestUnhealthyOverJSON(t *testing.T) {
	t.Parallel()
	s, _ := serve(t, newAppliedNode(t), Options{Health: newHealthSwitch(alone).get})
	g, err := jsonapi.New(jsonapi.Config{Conn: s.Local(), MaxRequestBytes: 1 << 20, Claim: s.Claim, Address: ports.ClientAddress})
	if err != nil {
		t.Fatal(err)
	}
	web := httptest.NewServer(g)
	defer web.Close()
	for agent, want := range map[string]int{"": 200, "python-requests/2.28.1": 200, clientkind.OwnAgent: 503, "Patroni/3.0.2 Python/3.11.2 Linux": 0} {
		var calls sync.WaitGroup
		for _, path := range []string{"/v3/kv/put", "/v3/lease/keepalive"} {
			calls.Go(func() {
				r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, web.URL+path, strings.NewReader(`{"key":"YQ==","ID":"1"}`))
				r.Header.Set("User-Agent", agent)
				got := 0
				if a, err := web.Client().Do(r); err == nil {
					got = a.StatusCode
					a.Body.Close()
				}
				if got != want {
					t.Errorf("%s: %q gets the status %d, want %d", path, agent, got, want)
				}
			})
		}
		calls.Wait()
	}
}

// A healthy member takes over a stream that requires a leader during an election, but not when that has lasted too long.
func TestStreamMovesDuringElection(t *testing.T) {
	f := newFakeNode(t)
	_, address := serve(t, f, Options{Health: newHealthSwitch(health.State{}).get, Settings: config.Config{ElectionTimeout: time.Hour, TurnClientsAway: true}})
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}}
	for since, want := range map[time.Duration]error{2 * time.Hour: nil, 3 * time.Hour: rpctypes.ErrGRPCNoLeader} {
		f.set(func(f *fakeNode) { f.mu.status.Leader, f.mu.status.Leaderless = 0, time.Now().Add(-since) })
		stream := sendOne(t, clientv3.WithRequireLeader(asClientV3(timeout(t))), dial(t, address), pb.Watch_Watch_FullMethodName, create)
		if err := stream.RecvMsg(new(emptypb.Empty)); !errors.Is(err, want) {
			t.Errorf("after %v without a leader: %v", since, err)
		}
	}
}

// A disk that stays full turns unknown clients away too, but late.
func TestFullDiskEndsWatches(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		full := newHealthSwitch(health.State{Fault: health.DiskFull, TurnsAway: true, MajorityElsewhere: true})
		_, address := serve(t, newFakeNode(t), Options{Health: full.get})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		began := time.Now()
		_, err := pb.NewKVClient(dial(t, address)).Put(ctx, &pb.PutRequest{Key: []byte("a")})
		if !errors.Is(err, rpcerror.ErrTryAnother) || time.Since(began) < 7*time.Second {
			t.Errorf("a put after %v: %v", time.Since(began), err)
		}
		err = sendOne(t, ctx, dial(t, address), pb.Watch_Watch_FullMethodName, encoded(nil)).RecvMsg(new(emptypb.Empty))
		if !errors.Is(err, errStreamMoves) || time.Since(began) < time.Minute {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// A keep-alive stream that keeps returning is admitted, so that its renewal is under way when the fault ends.
func TestReturningKeepAliveStays(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		_, address := serve(t, newFakeNode(t).execute(), Options{Health: newHealthSwitch(alone).get})
		conn := dial(t, address)
		for i, want := range []error{rpcerror.ErrTryAnother, rpcerror.ErrTryAnother, rpcerror.ErrTryAnother, nil} {
			stream := sendOne(t, asClientV3(t.Context()), conn, pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: 1})
			if err := stream.RecvMsg(new(emptypb.Empty)); !errors.Is(err, want) {
				t.Errorf("attempt %d: %v", i, err)
			}
			time.Sleep(500 * time.Millisecond)
		}
	})
}
