package node

import (
	"context"
	"sync/atomic"
	"time"

	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Handle is one store of the member. An adopted snapshot replaces the store, and the old one is closed when every
// caller of Hold has called Release (node.N6). Any goroutine may use a Handle.
type Handle struct {
	DB *store.DB
	KV *mvcc.Store

	machine *machine.Machine

	// ctx ends with store.ErrReplaced when the store is replaced, and with ErrStopped when the node stops.
	ctx    context.Context
	cancel context.CancelCauseFunc

	// The state of the maintenance of this store.
	wakeSweeper, wakeMeter, wakeReclaimer, wakeIndexer chan struct{}

	turn      chan struct{}  // holds a token while a sweep or a purge deletes or rewrites versions
	compacted ident.Revision // when the sweeper was last woken; belongs to the applier
	swept     atomic.Pointer[sweepProgress]

	garbage    atomic.Pointer[space.Garbage] // the space meter's last result
	reclaiming atomic.Bool                   // the reclaimer is at work
	budget     timeBudget                    // only the reclaimer uses it

	// The free disk space for which the sweeper and the reclaimer wait, or 0; see noroom.go.
	sweepNeeds, reclaimNeeds atomic.Uint64
	noRoomPause              time.Duration // only the reclaimer uses it
}

// newHandle returns the handle of the store of m.
func newHandle(life context.Context, m *machine.Machine) *Handle {
	token := func() chan struct{} { return make(chan struct{}, 1) }
	h := &Handle{
		DB: m.DB(), KV: m.KV(), machine: m, turn: token(),
		wakeSweeper: token(), wakeMeter: token(), wakeReclaimer: token(), wakeIndexer: token(),
	}
	h.garbage.Store(new(space.Garbage))
	h.ctx, h.cancel = context.WithCancelCause(life)
	h.compacted = h.KV.Compacted()
	h.swept.Store(&sweepProgress{next: make(chan struct{})})
	wakeup.Signal(h.wakeSweeper) // an earlier compaction may be unfinished
	wakeup.Signal(h.wakeMeter)
	return h
}

// Hold returns the current store, and keeps it open until Release. If a
// snapshot has just replaced the store, it tries the new one. The error is
// ErrStopped: the member has closed its store.
func (n *Node) Hold() (*Handle, error) {
	for {
		h := n.current.Load()
		if h.DB.Enter() == nil {
			return h, nil
		}
		if n.current.Load() == h {
			return nil, ErrStopped
		}
	}
}

// WithStore calls do while it holds the current store. The errors are those of Hold and do.
func (n *Node) WithStore(do func(*store.DB) error) error {
	h, err := n.Hold()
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
// must not keep the result, but call KV each time. The same holds for Leases and Auth.
func (n *Node) KV() *mvcc.Store { return n.current.Load().KV }
