package failback

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// TestPlanModel: whatever a transaction or the end of a lease has changed at one etcd, the planned request changes at another one, in the
// same order. An etcd accepts the request, and a second arrival changes nothing (G2).
func TestPlanModel(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		source, target := newModel(), newModel()
		for range 150 {
			var made []*mvccpb.Event
			if r.IntN(12) == 0 {
				made = source.revoke(1 + r.Int64N(3))
			} else if txn := randomTxn(r, 3); acceptable(txn, 40) == nil {
				_, made = source.do(txn)
			}
			if len(made) > 0 {
				repeat(t, target, Revision{source.revision, made}, 24+r.IntN(20))
			}
			if t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
		if !maps.EqualFunc(source.keys, target.keys, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
			t.Fatalf("seed %d: the keys differ", seed)
		}
	}
}

// repeat plans a revision and makes it at the target.
func repeat(t *testing.T, target *model, r Revision, maxOps int) Step {
	t.Helper()
	step, err := Plan(r, target, maxOps)
	if err != nil {
		t.Fatal(err)
	}
	if step.Revoke != 0 {
		sameChanges(t, r.Changes, target.revoke(step.Revoke))
		return step
	}
	if err := acceptable(step.Txn, maxOps); err != nil {
		t.Fatalf("an etcd refuses %v: %v", step.Txn, err)
	}
	done, made := target.do(step.Txn)
	if !done {
		t.Fatalf("the condition %v does not hold before revision %d", step.Txn.Compare, r.Number)
	}
	sameChanges(t, r.Changes, made)
	if len(step.Txn.Compare) == 0 {
		for _, c := range r.Changes {
			if target.keys[string(c.Kv.Key)] != nil {
				t.Errorf("no condition although %q is there afterwards", c.Kv.Key)
			}
		}
	} else if again, made := target.do(step.Txn); again {
		t.Errorf("a second arrival makes %v", made)
	}
	return step
}

func sameChanges(t *testing.T, want, got []*mvccpb.Event) {
	t.Helper()
	if !slices.EqualFunc(want, got, func(a, b *mvccpb.Event) bool { return proto.Equal(a, b) }) {
		t.Errorf("the changes were\n%v\nand are\n%v", want, got)
	}
}

// TestPlanLarge: revisions with thousands of changes fit into a transaction of an etcd with its default limits.
func TestPlanLarge(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	source, target := newModel(), newModel()
	step := func(made []*mvccpb.Event) Step {
		t.Helper()
		return repeat(t, target, Revision{source.revision, made}, maxTxnOps)
	}
	do := func(ops ...*pb.RequestOp) Step {
		t.Helper()
		_, made := source.do(&pb.TxnRequest{Success: ops})
		return step(made)
	}
	key := func(prefix string, i int) []byte { return fmt.Appendf(nil, "%s%05d", prefix, i) }
	var puts []*pb.RequestOp
	for i := range 9000 {
		puts = append(puts, putOp(key("k", i), int64(i%2)))
	}
	do(puts...)
	if s := step(source.revoke(1)); s.Revoke != 1 {
		t.Errorf("the end of a lease among other keys is repeated by %v", s)
	}
	if s := do(deleteOp(key("k", 1000), key("k", 5000))); len(s.Txn.Success) != 1 {
		t.Errorf("a range is deleted by %d operations", len(s.Txn.Success))
	}
	// Deletions of single keys have others between them.
	var some []*pb.RequestOp
	for i := 5000; i < 7000; i += 4 {
		some = append(some, deleteOp(key("k", i), nil))
	}
	do(some...)
	do(deleteOp(key("k", 6000), []byte{0}), putOp(key("k", 6002), 0), putOp(key("m", 1), 0))
	if _, err := Plan(Revision{9, make([]*mvccpb.Event, 0)}, target, 1); !errors.Is(err, ErrTooManyChanges) {
		t.Errorf("without room the error is %v", err)
	}
}

// model is the key space of an etcd.
type model struct {
	revision int64
	keys     map[string]*mvccpb.KeyValue
	changes  []*mvccpb.Event // of the transaction that is going on
}

func newModel() *model { return &model{revision: 1, keys: map[string]*mvccpb.KeyValue{}} }

// do executes a transaction.
func (m *model) do(txn *pb.TxnRequest) (succeeded bool, made []*mvccpb.Event) {
	m.changes = nil
	succeeded = m.txn(txn)
	if len(m.changes) > 0 {
		m.revision++
	}
	return succeeded, m.changes
}

func (m *model) txn(txn *pb.TxnRequest) bool {
	ops, holds := txn.Success, !slices.ContainsFunc(txn.Compare, func(c *pb.Compare) bool { return !m.holds(c) })
	if !holds {
		ops = txn.Failure
	}
	for _, op := range ops {
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestTxn:
			m.txn(o.RequestTxn)
		case *pb.RequestOp_RequestDeleteRange:
			if d := o.RequestDeleteRange; len(d.RangeEnd) > 0 {
				m.deleteAll(func(key string) bool { return within(key, d) })
			} else if m.keys[string(d.Key)] != nil {
				m.delete(string(d.Key))
			}
		case *pb.RequestOp_RequestPut:
			p := o.RequestPut
			kv := &mvccpb.KeyValue{Key: p.Key, Value: p.Value, Lease: p.Lease, CreateRevision: m.revision + 1, ModRevision: m.revision + 1, Version: 1}
			if had := m.keys[string(p.Key)]; had != nil {
				kv.CreateRevision, kv.Version = had.CreateRevision, had.Version+1
			}
			m.keys[string(p.Key)] = kv
			m.changes = append(m.changes, &mvccpb.Event{Type: mvccpb.Event_PUT, Kv: kv})
		}
	}
	return holds
}

// deleteAll deletes the chosen keys in their order.
func (m *model) deleteAll(chosen func(key string) bool) {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(m.keys)), func(key string) bool { return !chosen(key) })
	slices.Sort(keys)
	for _, key := range keys {
		m.delete(key)
	}
}

func (m *model) delete(key string) {
	delete(m.keys, key)
	m.changes = append(m.changes, &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: m.revision + 1}})
}

// revoke ends a lease.
func (m *model) revoke(lease int64) []*mvccpb.Event {
	m.changes = nil
	m.deleteAll(func(key string) bool { return m.keys[key].Lease == lease })
	if len(m.changes) > 0 {
		m.revision++
	}
	return m.changes
}

func (m *model) holds(c *pb.Compare) bool {
	kv := m.keys[string(c.Key)]
	if kv == nil {
		kv = &mvccpb.KeyValue{}
	}
	have, want := kv.Version, c.GetVersion()
	if c.Target == pb.Compare_MOD {
		have, want = kv.ModRevision, c.GetModRevision()
	}
	switch c.Result {
	case pb.Compare_EQUAL:
		return have == want
	case pb.Compare_GREATER:
		return have > want
	}
	return have < want
}

// Count implements Past.
func (m *model) Count(first, last []byte) (n int64, err error) {
	for key := range m.keys {
		if key >= string(first) && key <= string(last) {
			n++
		}
	}
	return n, nil
}

// Lease implements Past.
func (m *model) Lease(key []byte) (id int64, keys [][]byte, err error) {
	if id = m.keys[string(key)].Lease; id == 0 {
		return 0, nil, nil
	}
	for key, kv := range m.keys {
		if kv.Lease == id {
			keys = append(keys, []byte(key))
		}
	}
	return id, keys, nil
}

func within(key string, d *pb.DeleteRangeRequest) bool {
	switch string(d.RangeEnd) {
	case "":
		return key == string(d.Key)
	case "\x00":
		return key >= string(d.Key)
	}
	return key >= string(d.Key) && key < string(d.RangeEnd)
}

// acceptable says why an etcd refuses a transaction before it executes it.
func acceptable(txn *pb.TxnRequest, maxOps int) error {
	if err := depth(txn, maxOps); err != nil {
		return err
	}
	_, _, err := overlaps(txn.Success)
	return err
}

func depth(txn *pb.TxnRequest, left int) error {
	n := max(len(txn.Compare), len(txn.Success), len(txn.Failure))
	if n > left {
		return errors.New("too many operations")
	}
	for _, op := range txn.Success {
		if t := op.GetRequestTxn(); t != nil {
			if err := depth(t, left-n); err != nil {
				return err
			}
		}
	}
	return nil
}

// overlaps returns the keys that are put and the ranges that are deleted. Those of a level are checked against what came before below it.
// A range up to "\x00" holds no key for this check, although it deletes all keys from its first one on.
func overlaps(ops []*pb.RequestOp) (puts map[string]bool, deletes []*pb.DeleteRangeRequest, err error) {
	puts = map[string]bool{}
	for _, op := range ops {
		if d := op.GetRequestDeleteRange(); d != nil {
			deletes = append(deletes, d)
		}
	}
	put := func(key string) {
		if puts[key] || slices.ContainsFunc(deletes, func(d *pb.DeleteRangeRequest) bool { return string(d.RangeEnd) != "\x00" && within(key, d) }) {
			err = fmt.Errorf("%q is given twice", key)
		}
		puts[key] = true
	}
	for _, op := range ops {
		if t := op.GetRequestTxn(); t != nil {
			inner, gone, failed := overlaps(t.Success)
			if failed != nil {
				return nil, nil, failed
			}
			for key := range inner {
				put(key)
			}
			deletes = append(deletes, gone...)
		}
	}
	for _, op := range ops {
		if p := op.GetRequestPut(); p != nil {
			put(string(p.Key))
		}
	}
	return puts, deletes, err
}

func putOp(key []byte, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Lease: lease}}}
}

func deleteOp(key, end []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, RangeEnd: end}}}
}

// randomTxn returns a transaction with random operations on a few hundred keys.
func randomTxn(r *rand.Rand, levels int) *pb.TxnRequest {
	key := func() []byte { return fmt.Appendf(nil, "%c%03d", 'a'+r.IntN(2), r.IntN(200)) }
	txn := &pb.TxnRequest{}
	for range 1 + r.IntN(12) {
		switch n := r.IntN(20); {
		case n == 0:
			txn.Success = append(txn.Success, deleteOp(key(), []byte{0}))
		case n == 1:
			first := key()
			txn.Success = append(txn.Success, deleteOp(first, []byte{first[0] + 1}))
		case n < 5:
			txn.Success = append(txn.Success, deleteOp(key(), nil))
		case n < 8 && levels > 1:
			txn.Success = append(txn.Success, inner(randomTxn(r, levels-1).Success))
		default:
			txn.Success = append(txn.Success, putOp(key(), r.Int64N(4)))
		}
	}
	return txn
}
