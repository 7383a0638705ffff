package command

import (
	"bytes"
	"slices"
)

// checkOverlap returns ErrDuplicateKey if one branch of t puts a key twice, or puts it and
// deletes it. The rule is exactly that of etcd, which means:
//
//   - The two branches of a transaction exclude each other, so both may put the same key.
//   - A put in a nested transaction conflicts with the deletions of the branch around it, and with those
//     of transactions nested earlier in that branch, but not with those of later ones.
//   - A deletion without upper bound conflicts with nothing. Clients replace all keys with the
//     operations [delete from "\x00" on, put x], which run in order.
func (t *Txn) checkOverlap() error {
	for _, branch := range [2][]Op{t.Success, t.Failure} {
		if simple(branch) {
			if writesKeyTwice(branch) {
				return ErrDuplicateKey
			}
			continue
		}
		if _, _, err := writes(branch); err != nil {
			return err
		}
	}
	return nil
}

// simple reports whether a branch is short and has no nested transactions. Comparing every pair of
// operations is then the fastest way.
func simple(branch []Op) bool {
	const few = 8
	if len(branch) > few {
		return false
	}
	return !slices.ContainsFunc(branch, func(op Op) bool { return op.Txn != nil })
}

// writesKeyTwice reports whether a simple branch writes a key twice.
func writesKeyTwice(branch []Op) bool {
	for i := range branch {
		put := branch[i].Put
		if put == nil {
			continue
		}
		for j := range branch {
			switch o := &branch[j]; {
			case o.Put != nil && j < i && bytes.Equal(o.Put.Key, put.Key):
				return true
			case o.Delete != nil && o.Delete.Interval.Shape != From && o.Delete.Interval.Contains(put.Key):
				return true
			}
		}
	}
	return false
}

// writes returns the keys that a branch puts and deletes, including nested transactions. It returns
// ErrDuplicateKey if the branch writes a key twice.
func writes(branch []Op) (puts map[string]struct{}, deletes spanSets, err error) {
	var own Spans
	for i := range branch {
		if d := branch[i].Delete; d != nil {
			own = append(own, deleted(d.Interval)...)
		}
	}
	deletes = deletes.add(own.Normalize())

	puts = make(map[string]struct{})
	for i := range branch {
		nested := branch[i].Txn
		if nested == nil {
			continue
		}
		putsThen, deletesThen, err := writes(nested.Success)
		if err != nil {
			return nil, nil, err
		}
		putsElse, deletesElse, err := writes(nested.Failure)
		if err != nil {
			return nil, nil, err
		}
		for _, side := range [2]map[string]struct{}{putsThen, putsElse} {
			for key := range side {
				if _, ok := puts[key]; ok || deletes.contain(key) {
					return nil, nil, ErrDuplicateKey
				}
			}
		}
		puts = union(puts, putsThen)
		puts = union(puts, putsElse)
		for _, s := range slices.Concat(deletesThen, deletesElse) {
			deletes = deletes.add(s)
		}
	}

	for i := range branch {
		put := branch[i].Put
		if put == nil {
			continue
		}
		key := string(put.Key)
		if _, ok := puts[key]; ok || deletes.contain(key) {
			return nil, nil, ErrDuplicateKey
		}
		puts[key] = struct{}{}
	}
	return puts, deletes, nil
}

// union adds the smaller set to the larger one, so deep nesting costs no more than the number of keys.
func union(a, b map[string]struct{}) map[string]struct{} {
	if len(a) < len(b) {
		a, b = b, a
	}
	for key := range b {
		a[key] = struct{}{}
	}
	return a
}

// deleted returns the keys that conflict with a put. There are none for a deletion without upper bound.
func deleted(i Interval) Spans {
	if i.Shape == From {
		return nil
	}
	return Spans(nil).Add(i)
}

// spanSets is a set of keys, split into several Spans. Each of these is at least twice as large as
// the next, so adding a few keys stays cheap however large the set is.
type spanSets []Spans

// add returns l with the keys of s. It merges s with the last Spans until the rule about sizes holds again.
func (l spanSets) add(s Spans) spanSets {
	if len(s) == 0 {
		return l
	}
	for len(l) > 0 && len(l[len(l)-1]) < 2*len(s) {
		s = slices.Concat(l[len(l)-1], s).Normalize()
		l = l[:len(l)-1]
	}
	return append(l, s)
}

func (l spanSets) contain(key string) bool {
	return slices.ContainsFunc(l, func(s Spans) bool { return s.Contain(key) })
}
