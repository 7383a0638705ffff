package node

import (
	"context"

	"holdfast/internal/cluster/maintenance"
	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Handle is one store of the member. An adopted snapshot replaces the store, and the old one is closed when every
// caller of Hold has called Release (node.N6). Any goroutine may use a Handle.
type Handle struct {
	DB *store.DB
	KV *mvcc.Store

	// ctx ends with store.ErrReplaced when the store is replaced, and with ErrStopped when the node stops.
	ctx    context.Context
	cancel context.CancelCauseFunc

	jobs    *maintenance.Jobs
	tenants *tenancy.Ledger
}

// newHandle returns the handle of the store of m.
func newHandle(life context.Context, jobs maintenance.JobsConfig, m *machine.Machine) *Handle {
	h := &Handle{DB: m.DB(), KV: m.KV(), tenants: tenancy.NewLedger(m)}
	h.ctx, h.cancel = context.WithCancelCause(life)
	h.jobs = maintenance.NewJobs(h.ctx, jobs, m, h.tenants)
	return h
}

// Hold returns the current store, and keeps it open until Release. If a
// snapshot has just replaced the store, it tries the new one. The error is
// ErrStopped: the member has closed its store.
func (p *published) Hold() (*Handle, error) {
	for {
		h := p.current.Load()
		if h.DB.Enter() == nil {
			return h, nil
		}
		if p.current.Load() == h {
			return nil, ErrStopped
		}
	}
}

// WithStore calls do while it holds the current store. The errors are those of Hold and do.
func (p *published) WithStore(do func(*store.DB) error) error {
	h, err := p.Hold()
	if err != nil {
		return err
	}
	defer h.Release()
	return do(h.DB)
}

// Release ends one call of Hold.
func (h *Handle) Release() { h.DB.Leave() }

// Err returns store.ErrReplaced once the store is replaced, and ErrStopped once the node stops. Long work should end then.
func (h *Handle) Err() error { return context.Cause(h.ctx) }

// KV returns the keys of the current store, for readers. Its views and reads hold the store by themselves. Callers
// must not keep the result, but call KV each time. The same holds for Leases, Auth and Tenants.
func (p *published) KV() *mvcc.Store { return p.current.Load().KV }

// Tenants returns the counters of the tenants in the current store.
func (p *published) Tenants() *tenancy.Ledger { return p.current.Load().tenants }
