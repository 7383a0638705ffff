package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/lib/clock"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// A refetch needs room for two stores. A member without that room first replaces its wrong store by a placeholder
// (machine.Placeholder), and so frees the space of its keys. The log stays, so the member keeps all its promises to
// Raft. Each step is durable before the next:
//
//	1  the placeholder is created beside the store
//	2  the mark of the quarantine names the placeholder and calls it damaged; that mark covers both stores
//	3  STORE names the placeholder
//	4  the old store is removed
//
// So after a crash at any point the member is in quarantine, and never serves the placeholder or applies to it. A
// member that gives up an outdated store takes the same steps. Its mark has the cause datadir.CauseCatchUp, and covers
// only the placeholder.

const (
	// The leader sends one snapshot to a member at a time, and may not have closed the refused one yet.
	inPlaceAttempts = 20
	inPlacePause    = 250 * time.Millisecond
)

// RefetchInPlace is Refetch for a member in quarantine whose disk has no room for a second store. It first deletes the
// member's keys for good, even if it then fails. cause is that of the quarantine.
func (r *Receiver) RefetchInPlace(ctx context.Context, cause string) error {
	old, err := r.c.InstallPlaceholder(cause)
	if err == nil {
		err = r.c.Stores.awaitRemoval(ctx, old)
	}
	if err != nil {
		return fmt.Errorf("%w: remove the wrong store to make room: %w", ErrRefetch, err)
	}
	for attempt := 1; ; attempt++ {
		err := r.refetch(ctx, toRepairInPlace)
		if !errors.Is(err, errNotSent) || attempt == inPlaceAttempts {
			return err
		}
		if err := clock.Sleep(ctx, r.c.Clock, inPlacePause); err != nil {
			return err
		}
	}
}

// CreatePlaceholder creates and opens the placeholder for m, and returns the name of its directory.
func (st *SideStores) CreatePlaceholder(m *machine.Machine) (name string, placeholder *machine.Machine, err error) {
	var path string
	err = st.dir.Locked(func() (err error) {
		name, path, err = st.dir.Dir.NextStoreDir()
		return err
	})
	if err != nil {
		return "", nil, err
	}
	if err = store.Create(st.fs, path, st.c.Identity, m.Placeholder); err == nil {
		placeholder, err = st.open(path)
	}
	if err != nil {
		st.Retire(name, nil)
		return "", nil, err
	}
	// They show whether a snapshot continues what this member has committed (replica.R6).
	terms, err := m.DB().TermBounds()
	if err == nil {
		err = placeholder.DB().AddTermBounds(terms)
	}
	if err != nil {
		st.Retire(name, placeholder)
		return "", nil, err
	}
	return name, placeholder, nil
}

// awaitRemoval waits until the directory of a retired store is gone.
func (st *SideStores) awaitRemoval(ctx context.Context, name string) error {
	for {
		var names []string
		err := st.dir.Locked(func() (err error) {
			names, err = st.dir.Dir.StoreNames()
			return err
		})
		if err != nil || !slices.Contains(names, name) {
			return err
		}
		if st.c.Life.Err() != nil {
			return nodeerror.ErrStopped
		}
		if err := clock.Sleep(ctx, st.c.Clock, inPlacePause); err != nil {
			return err
		}
	}
}
