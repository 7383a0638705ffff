package command

// Footprint lists what a write may touch, in all its branches. It shares memory with the request, and never changes.
type Footprint struct {
	Ranges []Interval // that it compares, reads or deletes
	Puts   []*Put
}

// maxFootprintOperations limits the memory of a Footprint. A larger transaction is costly whatever its ranges hold.
const maxFootprintOperations = 24

// footprintOf returns nil if the current keys do not tell the work of t.
func footprintOf(t *Txn) *Footprint {
	if f := new(Footprint); f.addTxn(t) {
		return f
	}
	return nil
}

func (f *Footprint) addTxn(t *Txn) (ok bool) {
	for i := range t.Compares {
		f.Ranges = append(f.Ranges, t.Compares[i].Interval)
	}
	return f.addBranch(t.Success) && f.addBranch(t.Failure)
}

func (f *Footprint) addBranch(branch []Op) (ok bool) {
	for _, op := range branch {
		switch {
		case op.Range != nil:
			if op.Range.Revision != 0 {
				return false // earlier values may be larger
			}
			f.Ranges = append(f.Ranges, op.Range.Interval)
		case op.Put != nil:
			if op.Put.IgnoreValue {
				return false // one put just before it could make it write a megabyte
			}
			f.Puts = append(f.Puts, op.Put)
		case op.Delete != nil:
			f.Ranges = append(f.Ranges, op.Delete.Interval)
		case op.Txn != nil:
			if !f.addTxn(op.Txn) {
				return false
			}
		}
	}
	return true
}
