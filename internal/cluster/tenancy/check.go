package tenancy

import (
	"bytes"
	"context"
	"slices"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// This file finds the demand of a request, and asks Decide.

// Fits reports whether a user's request is certainly within all limits. It takes each put for a new key, so it reads
// nothing and never blocks. request is a pointer to a type of package command.
func (l *Ledger) Fits(user string, request any) bool {
	return l.judge(user, request, nil).Limit == None
}

// Check returns why a user's request is refused, or nil. It reads the keys that the request puts, so it may block.
func (l *Ledger) Check(user string, request any) *Refusal {
	if r := l.judge(user, request, l.machine.KV()); r.Limit != None {
		return &r
	}
	return nil
}

// CheckWatch returns why a user who has so many watches at this member may not have one more, or nil.
func (l *Ledger) CheckWatch(user string, watches int) *Refusal {
	if a := l.accountOf(user); a != nil {
		if r := l.decide(a, Usage{Watches: int64(watches)}, Demand{Watches: 1}); r.Limit != None {
			return new(r)
		}
	}
	return nil
}

// judge returns the first refusal of a request. Its Limit is None if there is none. kv is as in scale.
func (l *Ledger) judge(user string, request any, kv *mvcc.Store) (r Refusal) {
	all := l.accounts.Load()
	if all == nil {
		return r
	}
	switch q := request.(type) {
	case *command.LeaseGrant:
		if a := all.byName[user]; a != nil {
			return l.decide(a, Usage{Leases: int64(l.machine.Leases().CountOwnedBy(user))}, Demand{Leases: 1})
		}
	case *command.Put:
		if a := all.ofKey(q.Key); a != nil {
			return l.decide(a, Usage{}, scale{a.prefix, kv}.put(q))
		}
	case *command.Txn:
		var judged [4]*account // most transactions concern one tenant
		list := judged[:0]
		eachPut(q, func(p *command.Put) {
			if a := all.ofKey(p.Key); a != nil && r.Limit == None && !slices.Contains(list, a) {
				list = append(list, a)
				r = l.decide(a, Usage{}, scale{a.prefix, kv}.txn(q))
			}
		})
	}
	return r
}

// decide asks Decide. held has the leases and watches of the account, as far as d needs them.
func (l *Ledger) decide(a *account, held Usage, d Demand) Refusal {
	l.mu.Lock()
	t, u := a.tenant, l.usageOf(a)
	l.mu.Unlock()
	u.Leases, u.Watches = held.Leases, held.Watches
	limit := Decide(t.Limits, u, d)
	// After a return to etcd, the cluster only passes requests on, and nobody could raise the limit.
	if limit != None && l.machine.Following().Refuses() != nil {
		limit = None
	}
	return Refusal{t, limit}
}

// eachPut calls do for the puts in all branches of t.
func eachPut(t *command.Txn, do func(*command.Put)) {
	for _, branch := range [2][]command.Op{t.Success, t.Failure} {
		for i := range branch {
			if op := &branch[i]; op.Put != nil {
				do(op.Put)
			} else if op.Txn != nil {
				eachPut(op.Txn, do)
			}
		}
	}
}

// scale finds the demand of the puts under one prefix.
type scale struct {
	prefix []byte
	kv     *mvcc.Store // if it is nil, every key counts as new
}

// keyOverhead is about what the revisions and the lease of a key add to its live bytes.
const keyOverhead = 32

func (s scale) put(p *command.Put) Demand {
	if !bytes.HasPrefix(p.Key, s.prefix) {
		return Demand{}
	}
	put := int64(len(p.Key) + len(p.Value))
	d := Demand{Put: put + putCost, Bare: p.Lease == 0}
	if size, exists := s.valueSize(p.Key); exists {
		d.Growth = int64(max(0, len(p.Value)-size))
	} else {
		d.Growth, d.Lasting = keyOverhead+put, d.Bare
	}
	return d
}

// txn returns the greater demand of the two branches. It does not subtract deletions.
func (s scale) txn(t *command.Txn) Demand {
	a, b := s.branch(t.Success), s.branch(t.Failure)
	return Demand{
		Growth: max(a.Growth, b.Growth), Lasting: a.Lasting || b.Lasting,
		Put: max(a.Put, b.Put), Bare: a.Bare || b.Bare,
	}
}

func (s scale) branch(ops []command.Op) (sum Demand) {
	for i := range ops {
		var d Demand
		if op := &ops[i]; op.Put != nil {
			d = s.put(op.Put)
		} else if op.Txn != nil {
			d = s.txn(op.Txn)
		}
		sum.Growth, sum.Lasting = sum.Growth+d.Growth, sum.Lasting || d.Lasting
		sum.Put, sum.Bare = sum.Put+d.Put, sum.Bare || d.Bare
	}
	return sum
}

// valueSize returns the size of a key's value. A key that cannot be read counts as new, which needs the most space.
func (s scale) valueSize(key []byte) (size int, exists bool) {
	if s.kv == nil {
		return 0, false
	}
	view, err := s.kv.View()
	if err != nil {
		return 0, false
	}
	defer view.Close()
	err = view.EachKey(context.Background(), command.NewInterval(key, nil), 0, func(row mvcc.Row) error {
		size, exists = len(row.Value()), true
		return nil
	})
	return size, exists && err == nil
}
