package rows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/bench/wire"
	"holdfast/internal/testkit/launch"
)

// costGroup has the rows that look for work which costs more than on etcd.
const costGroup = "cost"

// These are the marks for the CPU time of a workload, as ratios to etcd's.
const (
	usual     = 1.1
	fromIndex = 2   // etcd answers from its index in memory
	fromFile  = 1.5 // etcd copies its file

	withTidying = 1.5 // Holdfast steps over deleted records until it has merged them
)

// often stands for as many times as take the server about half a second of CPU time. What it does when idle then hardly counts.
const often = 0

// A workload is one step of a row cost-*. It finds the store as the steps before it have left it.
type workload struct {
	name  string
	mark  float64 // 0 for a step that only prepares the next one
	times int     // the figures are those of one time
	do    func(*dataset) error
}

var (
	valueWorkloads = []workload{
		{"load", usual, 1, func(d *dataset) error { return d.put("/bench/", d.keys, 0) }},
		{"keys only", fromIndex, often, ranging(&pb.RangeRequest{KeysOnly: true})},
		{"count a tenth", fromIndex, often, ranging(&pb.RangeRequest{CountOnly: true, RangeEnd: []byte("/bench/1a")})},
		{"oldest key", usual, often, ranging(&pb.RangeRequest{Limit: 1, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND})},
		{"list a quarter", usual, often, ranging(&pb.RangeRequest{RangeEnd: []byte("/bench/4")})},
		{"stream a quarter", usual, often, (*dataset).stream},
		{"last keys", usual, often, ranging(&pb.RangeRequest{Limit: 10, SortOrder: pb.RangeRequest_DESCEND})},
		{"get", usual, often, (*dataset).get},
		{"128 gets", usual, often, (*dataset).getTogether},
		{"replay a quarter", usual, 1, (*dataset).replay},
		{"resume watches", usual, 1, (*dataset).resume},
		{"hash", usual, often, (*dataset).hash},
		{"snapshot", fromFile, 1, (*dataset).snapshot},
		{"overwrite a fifth", usual, 1, func(d *dataset) error { return d.put("/bench/", d.keys/5, 0) }},
		{"compact", usual, 1, (*dataset).compact},
		{"defragment", usual, 1, calling("Maintenance/Defragment", &pb.DefragmentRequest{})},
		{"compare and put", usual, 100, (*dataset).update},
		{"delete prefix", fromIndex, 1, func(d *dataset) error { return d.remove("/bench/") }},
	}
	// smallWorkloads read many small values, so that the work for each key counts.
	smallWorkloads = []workload{
		{"load", 0, 1, (*dataset).rewrite},
		{"128 gets", usual, often, (*dataset).getTogether},
		{"replay a quarter", usual, 1, (*dataset).replay},
		{"hash", usual, often, (*dataset).hash},
		{"snapshot", fromFile, 1, (*dataset).snapshot},
	}
	// pastWorkloads count the keys of past revisions, each for the first time.
	pastWorkloads = []workload{
		{"load", 0, 1, (*dataset).rewrite},
		{"create", 0, 1, (*dataset).createMore},
		{"count at an old revision", usual, 5, (*dataset).countEarlier},
	}
	// scanWorkloads scan keys whose values are a little too small for blob files, or just large enough.
	scanWorkloads = []workload{
		{"load", usual, 1, func(d *dataset) error { return d.put("/bench/", d.keys, 0) }},
		{"keys only", fromIndex, often, ranging(&pb.RangeRequest{KeysOnly: true})},
		{"list a quarter", usual, often, ranging(&pb.RangeRequest{RangeEnd: []byte("/bench/4")})},
		{"get", usual, often, (*dataset).get},
		{"put and count", fromIndex, 10, (*dataset).putAndCount},
		{"delete prefix", fromIndex, 1, func(d *dataset) error { return d.remove("/bench/") }},
		{"list deleted keys", fromIndex, 10, calling("KV/Range", load.Everything())},
	}
	leasedWorkloads = []workload{
		{"grant", 0, 1, (*dataset).grant},
		{"load", usual, 1, func(d *dataset) error { return d.put("/bench/", d.keys, costLease) }},
		{"keys only", fromIndex, often, ranging(&pb.RangeRequest{KeysOnly: true})},
		{"keys of a lease", fromIndex, often, (*dataset).leaseKeys},
		{"overwrite a fifth", usual, 1, func(d *dataset) error { return d.put("/bench/", d.keys/5, costLease) }},
		{"revoke", fromIndex, 1, calling("Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: costLease})},
	}
	watchedWorkloads = []workload{
		{"grant", 0, 1, (*dataset).grant},
		{"load", usual, 1, func(d *dataset) error { return d.put("/bench/", d.keys, costLease) }},
		{"revoke beside a watch", usual, 1, (*dataset).revokeWatched},
	}
	otherWorkloads = []workload{
		{"load", 0, 1, (*dataset).rewrite},
		{"status", usual, often, calling("Maintenance/Status", &pb.StatusRequest{})},
		{"metrics", usual, often, (*dataset).scrape},
		{"alarms", usual, 200, calling("Maintenance/Alarm", &pb.AlarmRequest{})},
		{"hash of the store", usual, often, calling("Maintenance/Hash", &pb.HashRequest{})},
		{"members", usual, often, calling("Cluster/MemberList", &pb.MemberListRequest{Linearizable: true})},
		{"grant", usual, 500, calling("Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 3600})},
		{"leases", usual, often, calling("Lease/LeaseLeases", &pb.LeaseLeasesRequest{})},
		{"users and roles", usual, 30, (*dataset).administer},
		{"grant one", 0, 1, (*dataset).grant},
		{"lock and elect", usual, 50, (*dataset).lockAndElect},
	}
	churnWorkloads = []workload{
		{"load", 0, 1, func(d *dataset) error { return d.put("/bench/", d.keys/2, 0) }},
		{"grant", 0, 1, (*dataset).grant},
		{"consume", 0, 1, func(d *dataset) error {
			return errors.Join(d.put("/queue/a/", d.keys/20, costLease), d.remove("/queue/a/"), d.put("/queue/b/", 10, costLease))
		}},
		{"keys of a lease", withTidying, 2000, (*dataset).leaseKeys},
		{"keys of a lease again", fromIndex, often, (*dataset).leaseKeys},
		{"first of a queue", fromIndex, 200, firstOfQueue},
		{"compact", 0, 1, (*dataset).compact},
		{"compacted queue", fromIndex, 2000, firstOfQueue},
		{"compacted queue again", fromIndex, often, firstOfQueue},
		{"queue in use", fromIndex, 1, churning("/queue/c/", firstOfQueue)},
		{"lease in use", withTidying, 1, churning("/queue/d/", (*dataset).leaseKeys)},
	}
	// deletedWorkloads read prefixes with many deleted keys. The first read of each has a step of its own.
	deletedWorkloads = []workload{
		{"grant", 0, 1, (*dataset).grant},
		{"consume", 0, 1, func(d *dataset) error {
			return errors.Join(d.put("/queue/a/", d.keys/4, 0), d.remove("/queue/a/"), d.put("/queue/b/", 10, 0),
				d.put("/lock/", d.keys/4, 0), d.remove("/lock/"))
		}},
		{"first of a queue, once", fromIndex, 1, firstOfQueue},
		{"first of a queue", usual, often, firstOfQueue},
		{"lock, once", fromIndex, 1, (*dataset).lock},
		{"lock", usual, often, (*dataset).lock},
	}
	rewriteWorkloads = []workload{
		{"watch", 0, 1, (*dataset).watchPrevious},
		{"load", 0, 3, (*dataset).rewrite},
		{"rewrite in turn", usual, 2, (*dataset).rewrite},
	}
	idleWorkloads = []workload{
		{"idle", usual, 1, (*dataset).idle},
		{"grant", 0, 1, (*dataset).grant},
		{"idle with a lease", usual, 1, (*dataset).idle},
	}
	firstOfQueue = ranging(&pb.RangeRequest{Key: []byte("/queue/"), RangeEnd: []byte("/queue0"), Limit: 1})
)

// costRows returns each row at the full size and at a tenth of it.
func costRows() []row {
	all := []row{{name: "cost-idle", measure: costs(idleWorkloads, 1, []int{1}), extra: true}}
	add := func(name string, workloads []workload, divisor int, sizes ...int) {
		all = append(all,
			row{name: "cost-" + name + "-tenth", measure: costs(workloads, 10*divisor, sizes), extra: true},
			row{name: "cost-" + name, measure: costs(workloads, divisor, sizes), extra: true})
	}
	add("44B", smallWorkloads, 12, 44)
	add("1kB", valueWorkloads, 1, 1000)
	add("3kB", scanWorkloads, 1, 3000)
	add("6kB", scanWorkloads, 1, 6000)
	add("100kB", valueWorkloads, 1, 100_000)
	add("1400kB", valueWorkloads, 1, 1_400_000)
	add("mixed", valueWorkloads, 1, 100, 300, 300, 1000, 1000, 4000, 60_000)
	add("past", pastWorkloads, 4, 250)
	add("leased", leasedWorkloads, 1, 100_000)
	add("watched", watchedWorkloads, 1, 200)
	add("other", otherWorkloads, 1, 1000)
	add("churn", churnWorkloads, 1, 1000)
	add("deleted", deletedWorkloads, 10, 100)
	add("rewrite", rewriteWorkloads, 4, 500)
	return all
}

// A dataset is a server with incompressible values of some sizes.
type dataset struct {
	load.API
	pb.MaintenanceClient
	grpc   *grpc.ClientConn
	ctx    context.Context
	t      *trial
	v      *launch.Member
	keys   int
	sizes  []int // the keys have them in turn
	random *rand.ChaCha8
	past   int64 // the revision that countEarlier reads next
}

// costs returns a row that runs the workloads in order, with a part of the scale's data.
func costs(workloads []workload, divisor int, sizes []int) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) (figures []figure, err error) {
		v, err := t.filled(ctx, 0)
		if err != nil {
			return nil, err
		}
		defer v.Kill()
		conn, err := wire.Connect(v, false)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		large, err := v.Dial() // conn takes only small requests
		if err != nil {
			return nil, err
		}
		defer large.Close()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		sum := 0
		for _, size := range sizes {
			sum += size
		}
		d := &dataset{API: load.API{KVClient: pb.NewKVClient(large), LeaseClient: pb.NewLeaseClient(conn), Conn: conn},
			MaintenanceClient: pb.NewMaintenanceClient(large),
			grpc:              large, ctx: ctx, t: t, v: v, sizes: sizes, keys: max(5, t.scale.Megabytes*1e6/divisor*len(sizes)/sum), random: rand.NewChaCha8([32]byte{})}
		for _, w := range workloads {
			some, err := d.measure(w)
			if err != nil {
				return nil, fmt.Errorf("%s: %w\n%s", w.name, err, v.LogTail())
			}
			if w.mark > 0 {
				figures = append(figures, some...)
			}
		}
		peak, err := usage.PeakBytes(v.Pid())
		return append(figures, figure{metric: "memory, peak", unit: "MiB", value: float64(peak) / (1 << 20)}), err
	}
}

// measure returns the server's CPU time and disk writes for a workload, with the background work that follows it.
func (d *dataset) measure(w workload) ([]figure, error) {
	before, err := usage.CPUTime(d.v.Pid())
	written := usage.CountWrites(d.t.dir)
	times, until := 0, before+min(time.Second/2, d.t.scale.Settle/10)
	for now := before; err == nil && (times < w.times || w.times == often && now < until); times++ {
		if err = w.do(d); err == nil {
			now, err = usage.CPUTime(d.v.Pid())
		}
	}
	after, errSettle := usage.Settle(d.ctx, d.v.Pid(), d.t.scale.Settle)
	figures := []figure{{metric: "cpu, " + w.name, unit: "ms", value: stats.Milliseconds(after-before) / float64(times),
		ratioMark: w.mark}}
	if bytes, known := written(); known {
		figures = append(figures, figure{metric: "written, " + w.name, unit: "kB", value: bytes / 1e3 / float64(times)})
	}
	return figures, errors.Join(err, errSettle)
}

func costKey(prefix string, i int) []byte {
	return fmt.Appendf(nil, "%s%016x", prefix, load.PlaceOf(i))
}

func prefixEnd(prefix string) []byte { return []byte(prefix[:len(prefix)-1] + "0") }

// put writes keys in random order, in transactions of up to a megabyte.
func (d *dataset) put(prefix string, keys int, lease int64) (err error) {
	together := max(1, min(load.KeysTogether, 1e6/slices.Max(d.sizes)))
	for first := 0; first < keys && err == nil; first += together {
		txn := new(pb.TxnRequest)
		for i := first; i < min(keys, first+together); i++ {
			txn.Success = append(txn.Success, d.putOp(prefix, i, lease))
		}
		_, err = d.Txn(d.ctx, txn)
	}
	return err
}

func (d *dataset) putOp(prefix string, i int, lease int64) *pb.RequestOp {
	put := &pb.PutRequest{Key: costKey(prefix, i), Value: make([]byte, d.sizes[i%len(d.sizes)]), Lease: lease}
	_, _ = d.random.Read(put.Value) // it never fails
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
}

func (d *dataset) rewrite() error { return d.put("/bench/", d.keys, 0) }

func (d *dataset) remove(prefix string) error {
	_, err := d.DeleteRange(d.ctx, &pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix)})
	return err
}

// ranging returns a workload that sends r. Missing bounds are those of all keys.
func ranging(r *pb.RangeRequest) func(*dataset) error {
	if r.Key == nil {
		r.Key = load.Everything().Key
	}
	if r.RangeEnd == nil {
		r.RangeEnd = load.Everything().RangeEnd
	}
	return func(d *dataset) error { return d.find(r) }
}

func (d *dataset) find(r *pb.RangeRequest) error {
	a, err := d.Conn.List(d.ctx, r)
	if err == nil && a.Count == 0 {
		err = fmt.Errorf("no key was found at %q", r.Key)
	}
	return err
}

func (d *dataset) get() error {
	return d.find(&pb.RangeRequest{Key: costKey("/bench/", rand.New(d.random).IntN(d.keys))})
}

// getTogether reads random keys in one transaction, as many as etcd allows.
func (d *dataset) getTogether() error {
	txn, random := new(pb.TxnRequest), rand.New(d.random)
	for range 128 {
		get := &pb.RangeRequest{Key: costKey("/bench/", random.IntN(d.keys))}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: get}})
	}
	_, err := d.Txn(d.ctx, txn)
	return err
}

// update replaces a key that exists, as Kubernetes does.
func (d *dataset) update() error {
	i := rand.New(d.random).IntN(d.keys)
	exists := &pb.Compare{Key: costKey("/bench/", i), Target: pb.Compare_MOD, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_ModRevision{}}
	_, err := d.Txn(d.ctx, &pb.TxnRequest{Compare: []*pb.Compare{exists}, Success: []*pb.RequestOp{d.putOp("/bench/", i, 0)}})
	return err
}

func (d *dataset) putAndCount() error {
	count := load.Everything()
	count.CountOnly = true
	_, err := d.Txn(d.ctx, &pb.TxnRequest{Success: []*pb.RequestOp{d.putOp("/bench/", 0, 0), {Request: &pb.RequestOp_RequestRange{RequestRange: count}}}})
	return err
}

// createMore adds more keys than Holdfast remembers creations, if the row has the full size.
func (d *dataset) createMore() error {
	a, err := d.Conn.List(d.ctx, &pb.RangeRequest{Key: []byte("absent")})
	if err != nil {
		return err
	}
	d.past = a.Revision
	return d.put("/bench/more/", min(d.keys, 10_000), 0)
}

// countEarlier counts all keys before createMore, and at each further call one revision earlier.
func (d *dataset) countEarlier() error {
	count := load.Everything()
	count.CountOnly, count.Revision = true, d.past
	d.past = max(d.past-1, 2) // the first revision with keys
	return d.find(count)
}

func (d *dataset) stream() error {
	return receiveAll(d.RangeStream(d.ctx, &pb.RangeRequest{Key: []byte("/bench/"), RangeEnd: []byte("/bench/4")}))
}

// calling returns a workload that sends one request, and ignores the content of the response.
func calling(method string, request any) func(*dataset) error {
	return func(d *dataset) error {
		return d.grpc.Invoke(d.ctx, "/etcdserverpb."+method, request, new(emptypb.Empty))
	}
}

// administer creates, reads and deletes a user and a role.
func (d *dataset) administer() error {
	call := func(method string, request any) error { return calling("Auth/"+method, request)(d) }
	return errors.Join(
		call("UserAdd", &pb.AuthUserAddRequest{Name: "u", Options: &authpb.UserAddOptions{NoPassword: true}}),
		call("RoleAdd", &pb.AuthRoleAddRequest{Name: "r"}),
		call("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{Key: []byte("k")}}),
		call("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"}),
		call("UserGet", &pb.AuthUserGetRequest{Name: "u"}),
		call("RoleGet", &pb.AuthRoleGetRequest{Role: "r"}),
		call("UserList", &pb.AuthUserListRequest{}),
		call("RoleList", &pb.AuthRoleListRequest{}),
		call("AuthStatus", &pb.AuthStatusRequest{}),
		call("RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("k")}),
		call("UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"}),
		call("RoleDelete", &pb.AuthRoleDeleteRequest{Role: "r"}),
		call("UserDelete", &pb.AuthUserDeleteRequest{Name: "u"}))
}

// lockAndElect takes a lock and wins an election, and gives up both.
func (d *dataset) lockAndElect() error {
	locks, elections := v3lockpb.NewLockClient(d.grpc), v3electionpb.NewElectionClient(d.grpc)
	lock, err := locks.Lock(d.ctx, &v3lockpb.LockRequest{Name: []byte("lock"), Lease: costLease})
	_, err2 := locks.Unlock(d.ctx, &v3lockpb.UnlockRequest{Key: lock.GetKey()})
	won, err3 := elections.Campaign(d.ctx, &v3electionpb.CampaignRequest{Name: []byte("election"), Lease: costLease})
	_, err4 := elections.Resign(d.ctx, &v3electionpb.ResignRequest{Leader: won.GetLeader()})
	return errors.Join(err, err2, err3, err4)
}

// lock takes and releases a lock.
func (d *dataset) lock() error {
	locks := v3lockpb.NewLockClient(d.grpc)
	lock, err := locks.Lock(d.ctx, &v3lockpb.LockRequest{Name: []byte("/lock"), Lease: costLease})
	if err == nil {
		_, err = locks.Unlock(d.ctx, &v3lockpb.UnlockRequest{Key: lock.Key})
	}
	return err
}

// replay has one watcher read the history of a quarter of the keys.
func (d *dataset) replay() error {
	events := 0
	for i := range d.keys {
		if load.PlaceOf(i) < 1<<62 {
			events++
		}
	}
	return d.await(events, &pb.WatchCreateRequest{Key: []byte("/bench/"), RangeEnd: []byte("/bench/4"), StartRevision: 1})
}

// resume has a watcher for every hundredth key read its history.
func (d *dataset) resume() error {
	var requests []*pb.WatchCreateRequest
	for i := 0; i < d.keys; i += 100 {
		requests = append(requests, &pb.WatchCreateRequest{Key: costKey("/bench/", i), StartRevision: 1})
	}
	return d.await(len(requests), requests...)
}

func (d *dataset) await(events int, requests ...*pb.WatchCreateRequest) error {
	w, err := load.OpenWatchers(d.ctx, d.v, requests, 100, false)
	if err != nil {
		return err
	}
	defer w.Close()
	return w.Await(events)
}

// watchPrevious watches all keys with their previous values until the row ends, as Kubernetes does.
func (d *dataset) watchPrevious() error {
	w, err := load.OpenWatchers(d.ctx, d.v,
		[]*pb.WatchCreateRequest{{Key: []byte("/bench/"), RangeEnd: prefixEnd("/bench/"), PrevKv: true}}, 1, false)
	if err != nil {
		return err
	}
	context.AfterFunc(d.ctx, func() { w.Close() })
	return w.Await(0)
}

// revokeWatched revokes the lease of all keys, and waits until a watcher has their previous values.
func (d *dataset) revokeWatched() error {
	stream, err := pb.NewWatchClient(d.grpc).Watch(d.ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: []byte("/bench/"), RangeEnd: prefixEnd("/bench/"), PrevKv: true}
	err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	if _, err2 := stream.Recv(); err != nil || err2 != nil {
		return errors.Join(err, err2)
	}
	// The revocation goes on after the server's timeout.
	if _, err := d.LeaseRevoke(d.ctx, &pb.LeaseRevokeRequest{ID: costLease}); err != nil && !strings.Contains(err.Error(), "timed out") {
		return err
	}
	r, err := stream.Recv()
	if err == nil && len(r.Events) != d.keys {
		err = fmt.Errorf("the watcher got %d of %d events", len(r.Events), d.keys)
	}
	return err
}

func (d *dataset) hash() error {
	_, err := d.HashKV(d.ctx, &pb.HashKVRequest{})
	return err
}

func (d *dataset) snapshot() error { return receiveAll(d.Snapshot(d.ctx, &pb.SnapshotRequest{})) }

// receiveAll reads a stream to its end. err is that of opening it.
func receiveAll[T any](stream grpc.ServerStreamingClient[T], err error) error {
	for err == nil {
		_, err = stream.Recv()
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// compact compacts all history, and waits until Holdfast has begun to free the space.
func (d *dataset) compact() error {
	a, err := d.Conn.List(d.ctx, &pb.RangeRequest{Key: []byte("absent")})
	if err == nil {
		_, err = d.Compact(d.ctx, &pb.CompactionRequest{Revision: a.Revision, Physical: true})
	}
	time.Sleep(min(1200*time.Millisecond, d.t.scale.Settle))
	return err
}

const costLease = 1

func (d *dataset) grant() error {
	_, err := d.LeaseGrant(d.ctx, &pb.LeaseGrantRequest{ID: costLease, TTL: 3600})
	return err
}

func (d *dataset) leaseKeys() error {
	_, err := d.LeaseTimeToLive(d.ctx, &pb.LeaseTimeToLiveRequest{ID: costLease, Keys: true})
	return err
}

// churning returns a workload that keeps writing and deleting new keys with a lease, and reads once for each key. It
// compacts four times.
func churning(prefix string, read func(*dataset) error) func(*dataset) error {
	const together = 100
	return func(d *dataset) (err error) {
		rounds := max(1, d.keys/40/together)
		for i := 1; i <= 4*rounds && err == nil; i++ {
			some := fmt.Sprintf("%s%06d/", prefix, i)
			err = errors.Join(d.put(some, together, costLease), d.remove(some))
			for n := 0; n < together && err == nil; n++ {
				err = read(d)
			}
			if i%rounds == 0 && err == nil {
				err = d.compact()
			}
		}
		return err
	}
}

// scrape reads the metrics. Like Prometheus, Go's client asks for gzip.
func (d *dataset) scrape() error {
	request, err := http.NewRequestWithContext(d.ctx, http.MethodGet, d.v.ClientURL()+"/metrics", nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET /metrics: %s", response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

func (d *dataset) idle() error {
	time.Sleep(d.t.scale.Reading)
	return nil
}
