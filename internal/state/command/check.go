package command

import "slices"

// Check refuses a put without a key (ErrEmptyKey). It also refuses one that keeps the value or the lease of the key and
// provides a new one (ErrValueProvided, ErrLeaseProvided). The first error in this order is returned.
func (p *Put) Check() error {
	switch {
	case len(p.Key) == 0:
		return ErrEmptyKey
	case p.IgnoreValue && len(p.Value) != 0:
		return ErrValueProvided
	case p.IgnoreLease && p.Lease != 0:
		return ErrLeaseProvided
	}
	return nil
}

// Check refuses a range without a key (ErrEmptyKey) or with an unknown sort order or target
// (ErrInvalidSortOption). Every limit and every revision is allowed, even a negative one.
func (r *Range) Check() error {
	switch {
	case len(r.Interval.Start) == 0:
		return ErrEmptyKey
	case r.Order < OrderNone || r.Order > OrderDescend, r.Target < TargetKey || r.Target > TargetValue:
		return ErrInvalidSortOption
	}
	return nil
}

// CheckStream is Check for a RangeStream. As in etcd, a stream only supports key order (ErrStreamSort) and no revision
// filters (ErrStreamFilters). A target without an order is allowed; the keys are then sorted as for a Range.
func (r *Range) CheckStream() error {
	switch err := r.Check(); {
	case err != nil:
		return err
	case !r.KeyOrder():
		return ErrStreamSort
	case r.Filtered():
		return ErrStreamFilters
	}
	return nil
}

// KeyOrder reports whether r requests no other order than that of the keys. A range without an order
// qualifies whatever its target is.
func (r *Range) KeyOrder() bool {
	return r.Order == OrderNone || r.Order == OrderAscend && r.Target == TargetKey
}

// Filtered reports whether r has one of the four revision filters.
func (r *Range) Filtered() bool {
	return r.MinMod != 0 || r.MaxMod != 0 || r.MinCreate != 0 || r.MaxCreate != 0
}

// Check refuses a deletion without a key (ErrEmptyKey).
func (r *DeleteRange) Check() error {
	if len(r.Interval.Start) == 0 {
		return ErrEmptyKey
	}
	return nil
}

// Check refuses a malformed transaction. It covers both branches, because the compares are not evaluated yet. It checks
// the size, then the compares, then the operations in order, and last whether one branch writes a key twice. maxOps
// limits the longest of the three lists of a transaction. For a nested transaction, the limit is lower by the size of
// the transaction around it.
func (t *Txn) Check(maxOps int) error {
	if err := t.check(maxOps); err != nil {
		return err
	}
	return t.checkOverlap()
}

// check checks the keys and operations of both branches, and that no list is longer than maxOps. As in etcd, a nested
// transaction gets what its parent has left of maxOps.
func (t *Txn) check(maxOps int) error {
	size := max(len(t.Compares), len(t.Success), len(t.Failure))
	if size > maxOps {
		return ErrTooManyOps
	}
	for i := range t.Compares {
		if len(t.Compares[i].Interval.Start) == 0 {
			return ErrEmptyKey
		}
	}
	for _, branch := range [2][]Op{t.Success, t.Failure} {
		for i := range branch {
			if err := branch[i].check(maxOps - size); err != nil {
				return err
			}
		}
	}
	return nil
}

// check checks one operation of a transaction; maxOps limits a nested one. An empty operation gets ErrKeyNotFound, as
// in etcd.
func (o *Op) check(maxOps int) error {
	switch {
	case o.Range != nil:
		return o.Range.Check()
	case o.Put != nil:
		return o.Put.Check()
	case o.Delete != nil:
		return o.Delete.Check()
	case o.Txn != nil:
		return o.Txn.check(maxOps)
	}
	return ErrKeyNotFound
}

// ReadOnly reports whether both branches only have ranges, so that the transaction need not be
// proposed. A transaction with a nested one does not count as read-only.
func (t *Txn) ReadOnly() bool { return onlyRanges(t.Success) && onlyRanges(t.Failure) }

// Serializable reports whether every operation is a serializable range, so that the member may
// answer from its own state.
func (t *Txn) Serializable() bool { return serializable(t.Success) && serializable(t.Failure) }

func onlyRanges(branch []Op) bool {
	return !slices.ContainsFunc(branch, func(op Op) bool { return op.Range == nil })
}

func serializable(branch []Op) bool {
	return !slices.ContainsFunc(branch, func(op Op) bool { return op.Range == nil || !op.Range.Serializable })
}
