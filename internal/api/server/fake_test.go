package server

import (
	"context"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"holdfast/internal/api/ports"
	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/integrity"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/cluster/watch"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/memnet"
)

var _ Node = (*node.Node)(nil)

// fakeNode is a member without a log. The test decides how proposals are answered.
type fakeNode struct {
	machine  *machine.Machine
	hub      *watch.Hub
	tenants  *tenancy.Ledger
	propose  func(ctx context.Context, c command.Command) (machine.Reply, error)
	direct   func()          // called by ProposeAsync on the caller's goroutine; may be nil
	members  []member.Member // returned by Members; if nil, those of the machine
	follows  bool            // another member is the leader
	refusing chan struct{}   // closed while the member's state is wrong
	current  atomic.Bool     // returned by Current

	mu struct {
		sync.Mutex
		status    node.Status
		alarms    []machine.Alarm
		readIndex error
		space     error
		shortage  string
		room      int64 // with space set: requests below this size are allowed
		reads     int   // number of calls of ReadIndex
		activity  member.Activity
	}
}

const (
	fakeCluster = ident.ClusterID(0xcdf818194e3a8c32)
	fakeMember  = ident.MemberID(0x8e9e05c52164694d)
)

func newFakeNode(t testing.TB) *fakeNode {
	f := &fakeNode{machine: openMachine(t), refusing: make(chan struct{})}
	f.hub = watch.New(f.machine.KV(), watch.Options{})
	f.tenants = tenancy.NewLedger(f.machine)
	f.propose = func(context.Context, command.Command) (machine.Reply, error) { return machine.Reply{Revision: 7}, nil }
	f.mu.status = node.Status{Leader: fakeMember, Term: 3, Index: 20, Applied: 19}
	f.members = []member.Member{{ID: fakeMember, Name: "default", PeerURLs: []string{"http://localhost:2380"},
		ClientURLs: []string{"http://localhost:2379"}}}
	return f
}

func (f *fakeNode) ClusterID() ident.ClusterID    { return fakeCluster }
func (f *fakeNode) MemberID() ident.MemberID      { return fakeMember }
func (f *fakeNode) Following() *machine.Following { return f.machine.Following() }
func (f *fakeNode) AwaitState(ctx context.Context, met func() bool) error {
	for ; !met() && ctx.Err() == nil; runtime.Gosched() {
	}
	return ctx.Err()
}
func (f *fakeNode) Sizes() mvcc.Sizes                  { return mvcc.Sizes{Disk: 4096, InUse: 1024, Live: 512} }
func (f *fakeNode) Watch() *watch.Hub                  { return f.hub }
func (f *fakeNode) Tenants() *tenancy.Ledger           { return f.tenants }
func (f *fakeNode) KV() *mvcc.Store                    { return f.machine.KV() }
func (f *fakeNode) Leases() *lease.Table               { return f.machine.Leases() }
func (f *fakeNode) LeaseDeadline(l lease.Lease) uint64 { return l.Deadline }
func (f *fakeNode) ClusterTime() (uint64, bool)        { return f.machine.State().Elapsed, true }
func (f *fakeNode) Auth() *auth.Store                  { return f.machine.Auth() }
func (f *fakeNode) TokenUsed(*auth.Token)              {}
func (f *fakeNode) AwaitAlarm(context.Context)         {}
func (f *fakeNode) NoSpaceReason() string              { f.mu.Lock(); defer f.mu.Unlock(); return f.mu.shortage }
func (f *fakeNode) Status() node.Status                { f.mu.Lock(); defer f.mu.Unlock(); return f.mu.status }

// checkSpace refuses the requests that the test has chosen: all of them, or those from a certain size.
func (f *fakeNode) checkSpace(d *command.Demand) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if d == nil || d.Growth < max(f.mu.room, 1) {
		return nil
	}
	return f.mu.space
}

// Alarms returns the alarms of the machine and those that the test has set.
func (f *fakeNode) Alarms() []machine.Alarm {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append(slices.Clone(f.machine.Alarms()), f.mu.alarms...)
}

func (f *fakeNode) Downgrading() bool {
	return slices.Contains(f.machine.Alarms(), machine.Alarm{Type: command.AlarmDowngrade})
}

func (f *fakeNode) Propose(ctx context.Context, c command.Command) (machine.Reply, error) {
	if err := f.checkSpace(c.Demand); err != nil {
		return machine.Reply{}, err
	}
	return f.propose(ctx, c)
}

func (f *fakeNode) ProposeAsync(caller node.Caller, c command.Command) {
	if f.direct != nil {
		f.direct()
	}
	go func() {
		reply, err := f.Propose(context.Background(), c)
		caller.OnResult(reply, err, true)
	}()
}

// Current returns false unless a test has changed that, so that every linearizable read calls
// ReadIndex.
func (f *fakeNode) Health() (health.State, <-chan struct{}) { return health.State{}, nil }

func (f *fakeNode) Current() bool { return f.current.Load() }

func (f *fakeNode) ReadIndex(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.reads++
	return f.mu.readIndex
}

func (f *fakeNode) Members(ctx context.Context, linearizable bool) ([]member.Member, error) {
	if linearizable {
		if err := f.ReadIndex(ctx); err != nil {
			return nil, err
		}
	}
	if f.members == nil {
		return f.machine.Members(), nil
	}
	return f.members, nil
}

func (f *fakeNode) WaitCompacted(context.Context, ident.Revision) error { return nil }

func (f *fakeNode) AwaitReclaimed(context.Context) error { return nil }

func (f *fakeNode) MustRelease(*mvcc.Store) bool { return false }

func (f *fakeNode) Verdict() (health.Verdict, <-chan struct{}) {
	return health.Verdict{}.With(health.Quarantined, f.Corrupt()), nil
}

func (f *fakeNode) Damaged() bool { return false }

func (f *fakeNode) Corrupt() bool {
	select {
	case <-f.CorruptNotify():
		return true
	default:
		return false
	}
}

func (f *fakeNode) Refusal() error { return node.ErrCorrupt }

func (f *fakeNode) CorruptNotify() <-chan struct{} { return f.refusing }

func (f *fakeNode) Quarantine() string {
	if f.Corrupt() {
		return "it differs"
	}
	return ""
}

func (f *fakeNode) WithStore(func(*store.DB) error) error { return node.ErrNoLeader }

func (f *fakeNode) Repair(context.Context) (integrity.Repaired, error) {
	if !f.Corrupt() {
		return integrity.Repaired{}, integrity.ErrNothingToRepair
	}
	return integrity.Repaired{Index: 9, Revision: 8, Took: 7}, nil
}

// set changes the fake's fields under its lock.
func (f *fakeNode) set(change func(*fakeNode)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
}

func (f *fakeNode) readsMade() int { f.mu.Lock(); defer f.mu.Unlock(); return f.mu.reads }

// serve starts a server of n on a loopback port and returns it with its address. It stops the
// server at the end of the test, which fails if Serve returns an error.
func serve(t testing.TB, n Node, o Options) (*Server, string) {
	t.Helper()
	if o.Fail == nil {
		o.Fail = func(err error) { t.Errorf("the member was stopped: %v", err) }
	}
	o.Settings.GRPCServer = grpcServerName()
	s := newWithOwn(n, o)
	l, err := memnet.Listen(t, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.ServeKind(l, nil, true, ports.Everything) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		s.GracefulStop(ctx)
		if err := <-done; err != nil {
			t.Errorf("Serve ended with %v", err)
		}
	})
	return s, l.Addr().String()
}

func dial(t testing.TB, address string, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	if memnet.Of(t) != nil {
		address = "passthrough:///" + address
		options = append(options, grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) { return memnet.Dialer(t)(ctx, "tcp", to) }))
	}
	c, err := grpc.NewClient(address, append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func client(t testing.TB, address string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialTimeout: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func timeout(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func (f *fakeNode) AssuredTTLs(context.Context, []ident.LeaseID) ([]time.Duration, error) {
	return nil, node.ErrNotLeader
}

func (f *fakeNode) TimePaused() bool { return false }
