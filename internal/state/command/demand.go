package command

import (
	"context"
	"fmt"
)

// Demand says who has sent a write, and what the write needs. The member that proposes the write decides by it when the
// write enters the log. It is never encoded.
type Demand struct {
	Connection uint64       // identifies the client's connection within this process
	Address    fmt.Stringer // of the client; may be nil
	// Client, if not nil, ends when the client has gone although the proposer still waits. See WithoutCancelInLog.
	Client context.Context

	Growth     int64 // see Put.Growth
	Operations int   // compares and operations, in all branches
	Scans      bool  // its work depends on the stored data, and may be much more than its size suggests

	// Footprint is set for a write that scans, if the current keys of a few ranges decide its work.
	Footprint *Footprint
}

// fewReads is the number of single keys that a transaction may read without counting as a scan. Each may be large.
const fewReads = 8

// Describe sets what a decoded request needs. It reports false for the kinds of requests that never wait for a turn:
// they free resources, or an operator needs them to look at an overloaded cluster.
func (d *Demand) Describe(request any) bool {
	switch r := request.(type) {
	case *Put:
		d.Growth, d.Operations = r.Growth(), 1
		d.Scans = r.IgnoreValue // the stored value is written again, however large it is
	case *LeaseGrant:
		d.Growth, d.Operations = LeaseGrowth, 1
	case *DeleteRange:
		d.Operations, d.Scans = 1, r.Interval.Shape != Point
		if d.Scans {
			d.Footprint = &Footprint{Ranges: []Interval{r.Interval}}
		}
	case *Txn:
		d.Growth = r.Growth()
		if reads := d.addTxn(r); reads > fewReads {
			d.Scans = true
		}
		if d.Scans && d.Operations <= maxFootprintOperations {
			d.Footprint = footprintOf(r)
		}
	default:
		return false
	}
	return true
}

// addTxn adds the operations of t, and returns the number of its compares and ranges.
func (d *Demand) addTxn(t *Txn) (reads int) {
	d.Operations += len(t.Compares) + len(t.Success) + len(t.Failure)
	for i := range t.Compares {
		d.Scans = d.Scans || t.Compares[i].Interval.Shape != Point
	}
	return len(t.Compares) + d.addBranch(t.Success) + d.addBranch(t.Failure)
}

func (d *Demand) addBranch(branch []Op) (reads int) {
	for _, op := range branch {
		switch {
		case op.Range != nil:
			reads++
			d.Scans = d.Scans || op.Range.Interval.Shape != Point
		case op.Put != nil:
			d.Scans = d.Scans || op.Put.IgnoreValue
		case op.Delete != nil:
			d.Scans = d.Scans || op.Delete.Interval.Shape != Point
		case op.Txn != nil:
			reads += d.addTxn(op.Txn)
		}
	}
	return reads
}

type clientKey struct{}

// WithoutCancelInLog is context.WithoutCancel for a proposer that must learn the outcome of its write. When ctx ends,
// the write is still dropped if it is certainly not in the log.
func WithoutCancelInLog(ctx context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(ctx), clientKey{}, ctx)
}

// ClientIn returns the context that was passed to WithoutCancelInLog, or nil.
func ClientIn(ctx context.Context) context.Context {
	client, _ := ctx.Value(clientKey{}).(context.Context)
	return client
}
