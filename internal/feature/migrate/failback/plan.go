package failback

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// The target is the etcd at which a revision is replayed. One request must make all its changes, in the same order, so
// that revision numbers and HashKV stay equal.

// Revision is one revision: all its changes, in the order in which they were made.
type Revision struct {
	Number  int64
	Changes []*mvccpb.Event
}

// TargetState is the target as it is before a revision is replayed there.
type TargetState interface {
	// Count returns how many keys there are from first to last, both included.
	Count(first, last []byte) (int64, error)
	// Lease returns the lease of a key, or 0, and all keys of that lease.
	Lease(key []byte) (id int64, keys [][]byte, err error)
}

// Step is the one request that replays a revision: a transaction, or the revocation of a lease.
type Step struct {
	Txn    *pb.TxnRequest // nil for a revocation
	Revoke int64          // a lease
}

// ErrTooManyChanges means that no transaction can hold the changes of a revision.
var ErrTooManyChanges = errors.New("a revision has more changes than a transaction of etcd can hold")

const (
	maxTxnOps    = 128 // etcd's default for --max-txn-ops
	minDeleteRun = 64  // the smallest number of deletions that are worth a question to the target
	// minRevokeBytes is the size of a transaction from which a revocation takes its place, if one can. A
	// transaction is better otherwise, because it has conditions.
	minRevokeBytes = 64 << 10
	deletionBytes  = 16 // of an operation that deletes a key, without the key
)

// planner turns one revision into a Step.
type planner struct {
	revision Revision
	past     TargetState
	puts     map[string]int // for each key that is put, which change does it
	sorted   []string       // the same keys, in order
	deletes  map[string]int // for each key that is deleted, which change does it last
	ops      []*pb.RequestOp
	// apart says that a key is both put and deleted. An etcd accepts that only in different transactions
	// below the same one, the deletion after the put.
	apart bool
}

// Plan returns the one request that replays r at an etcd that is at the revision before, so that both get the same revision
// numbers and HashKV. past answers questions about that etcd's keys, for revisions with many deletions. maxOps is its
// --max-txn-ops.
func Plan(r Revision, past TargetState, maxOps int) (Step, error) {
	p := planner{revision: r, past: past, puts: make(map[string]int), deletes: make(map[string]int)}
	for i, c := range r.Changes {
		if c.Type == mvccpb.Event_PUT {
			p.puts[string(c.Kv.Key)] = i
		} else {
			p.deletes[string(c.Kv.Key)] = i
		}
	}
	p.sorted = slices.Sorted(maps.Keys(p.puts))
	if lease, err := p.leaseThatEnded(); err != nil || lease != 0 {
		return Step{Revoke: lease}, err
	}
	if err := p.collect(); err != nil {
		return Step{}, err
	}
	ops, err := nest(p.ops, maxOps, p.apart)
	return Step{Txn: &pb.TxnRequest{Compare: p.guard(), Success: ops}}, err
}

// leaseThatEnded returns the lease whose revocation makes exactly the changes of a large revision, or 0. That replaces a
// transaction which could be too large: the keys of a lease may lie among many others, so that no range deletes them.
func (p *planner) leaseThatEnded() (int64, error) {
	changes, size := p.revision.Changes, 0
	for _, c := range changes {
		size += len(c.Kv.Key) + deletionBytes
	}
	if len(changes) < minDeleteRun || size < minRevokeBytes || len(p.puts) > 0 {
		return 0, nil
	}
	lease, keys, err := p.past.Lease(changes[0].Kv.Key)
	if err != nil || lease == 0 || len(keys) != len(changes) {
		return 0, err
	}
	slices.SortFunc(keys, bytes.Compare) // the order in which an etcd deletes them
	if !slices.EqualFunc(changes, keys, func(c *mvccpb.Event, key []byte) bool { return bytes.Equal(c.Kv.Key, key) }) {
		return 0, nil
	}
	return lease, nil
}

// collect turns the changes into ops, in order: one for each put, and as few range deletions as possible.
func (p *planner) collect() error {
	changes := p.revision.Changes
	for at := 0; at < len(changes); {
		kv := changes[at].Kv
		if changes[at].Type == mvccpb.Event_PUT {
			p.ops = append(p.ops, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: kv.Key, Value: kv.Value, Lease: kv.Lease}}})
			at++
			continue
		}
		run := p.run(at)
		if put, again := p.puts[string(kv.Key)]; again {
			p.apart = true
			if put > at {
				// etcd lets a transaction put a key that it has deleted only if the deleted range has no end.
				// So this was such a range, and the ascending deletions that follow belong to it.
				p.delete(kv.Key, []byte{0})
				at += p.ascending(at)
				continue
			}
		}
		if err := p.join(changes[at : at+run]); err != nil {
			return err
		}
		at += run
	}
	return nil
}

// ascending returns how many deletions follow each other from a change on, in the order of their keys.
func (p *planner) ascending(at int) int {
	n := 1
	for rest := p.revision.Changes[at:]; n < len(rest) && rest[n].Type == mvccpb.Event_DELETE && bytes.Compare(rest[n-1].Kv.Key, rest[n].Kv.Key) < 0; {
		n++
	}
	return n
}

// run returns how many deletions of ascending keys begin at the change at, up to the first key that the revision also puts. It is
// at least 1.
func (p *planner) run(at int) int {
	for i, c := range p.revision.Changes[at : at+p.ascending(at)] {
		if _, put := p.puts[string(c.Kv.Key)]; put {
			return max(i, 1)
		}
	}
	return p.ascending(at)
}

// join adds the operations that delete the ascending keys of run. A long run becomes one range deletion if the etcd has no other
// key in that range and the revision puts none there; otherwise each half is tried. Short runs are deleted key by key.
func (p *planner) join(run []*mvccpb.Event) error {
	if len(run) < minDeleteRun {
		for _, c := range run {
			p.delete(c.Kv.Key, nil)
		}
		return nil
	}
	first, last := run[0].Kv.Key, run[len(run)-1].Kv.Key
	if at, _ := slices.BinarySearch(p.sorted, string(first)); at == len(p.sorted) || p.sorted[at] > string(last) {
		count, err := p.past.Count(first, last)
		if err != nil {
			return err
		}
		if count == int64(len(run)) {
			p.delete(first, append(bytes.Clone(last), 0))
			return nil
		}
	}
	half := len(run) / 2
	if err := p.join(run[:half]); err != nil {
		return err
	}
	return p.join(run[half:])
}

func (p *planner) delete(key, end []byte) {
	p.ops = append(p.ops, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, RangeEnd: end}}})
}

// guard returns a condition that holds before the revision and not right after it. It keeps a revision away from a
// target that somebody else has changed. If it can, it chooses a key that existed before: then the condition never
// holds again.
func (p *planner) guard() []*pb.Compare {
	var created []*pb.Compare
	for i, c := range p.revision.Changes {
		key := c.Kv.Key
		put, isPut := p.puts[string(key)]
		deleted, isDeleted := p.deletes[string(key)]
		switch {
		case c.Type == mvccpb.Event_DELETE && (!isPut || put > i):
			return []*pb.Compare{version(key, pb.Compare_GREATER, 0), older(key, p.revision.Number)}
		case c.Type == mvccpb.Event_PUT && c.Kv.Version > 1:
			return []*pb.Compare{version(key, pb.Compare_EQUAL, c.Kv.Version-1), older(key, p.revision.Number)}
		case c.Type == mvccpb.Event_PUT && created == nil && (!isDeleted || deleted < i):
			created = []*pb.Compare{version(key, pb.Compare_EQUAL, 0)}
		}
	}
	return created
}

func version(key []byte, result pb.Compare_CompareResult, v int64) *pb.Compare {
	return &pb.Compare{Target: pb.Compare_VERSION, Result: result, Key: key, TargetUnion: &pb.Compare_Version{Version: v}}
}

// older holds if a key was last changed before a revision.
func older(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{Target: pb.Compare_MOD, Result: pb.Compare_LESS, Key: key, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}
}

// nest packs any number of operations into nested transactions that etcd's limit maxOps allows, with as few levels as possible.
// etcd adds up the numbers of operations on the way down, so each level gets an equal share. apart wraps each operation in a
// transaction of its own, which lets one key be both put and deleted.
func nest(ops []*pb.RequestOp, maxOps int, apart bool) ([]*pb.RequestOp, error) {
	if apart {
		single := make([]*pb.RequestOp, len(ops))
		for i, op := range ops {
			single[i] = inner([]*pb.RequestOp{op})
		}
		ops = single
		maxOps--
	}
	for levels := 1; ; levels++ {
		width := maxOps / levels
		if width < 2 {
			return nil, ErrTooManyChanges
		}
		room := 1
		for range levels - 1 {
			room *= width
		}
		if room*width >= len(ops) {
			return spread(ops, room, width), nil
		}
	}
}

// spread puts ops into transactions of room operations each, down to the last level.
func spread(ops []*pb.RequestOp, room, width int) (level []*pb.RequestOp) {
	if room == 1 {
		return ops
	}
	for part := range slices.Chunk(ops, room) {
		level = append(level, inner(spread(part, room/width, width)))
	}
	return level
}

// inner returns a transaction as an operation of another one.
func inner(ops []*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: ops}}}
}
