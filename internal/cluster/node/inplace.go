package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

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
// So after a crash at any point the member is in quarantine, and never serves the placeholder or applies to it.

const (
	// inPlaceShare is the part of the reserve that a refetch in place keeps. The member writes little else meanwhile.
	inPlaceShare = 4
	// The leader sends one snapshot to a member at a time, and may not have closed the refused one yet.
	inPlaceAttempts = 20
	inPlacePause    = 250 * time.Millisecond
)

// RefetchInPlace is Refetch for a member in quarantine whose disk has no room for a second store. It first deletes the
// member's keys for good, even if it then fails. cause is that of the quarantine.
func (s *Snapshots) RefetchInPlace(ctx context.Context, cause string) error {
	n := s.node
	var old string
	err := n.writer.do(func() (err error) {
		old, err = n.writer.installPlaceholder(cause)
		return err
	})
	if err == nil {
		err = n.stores.awaitRemoval(ctx, old)
	}
	if err != nil {
		return fmt.Errorf("%w: remove the wrong store to make room: %w", ErrRefetch, err)
	}
	for attempt := 1; ; attempt++ {
		err := s.refetch(ctx, true)
		if !errors.Is(err, errNotSent) || attempt == inPlaceAttempts {
			return err
		}
		if err := clock.Sleep(ctx, n.Clock, inPlacePause); err != nil {
			return err
		}
	}
}

// installPlaceholder replaces the store by a placeholder, and returns the name of the old one. It runs on the writer,
// so no snapshot is adopted meanwhile.
func (w *writer) installPlaceholder(cause string) (old string, err error) {
	n := w.node
	resume, err := n.applier.park()
	if err != nil {
		return "", err
	}
	defer resume()
	name, placeholder, err := n.stores.createPlaceholder(n.Replica.Machine())
	if err != nil {
		return "", err
	}
	n.Trust.SetDiscarding(true)
	err = n.Stores.Locked(func() error {
		old = n.Stores.Dir.StoreName()
		return n.Stores.Dir.SwitchToDamagedStore(name, cause)
	})
	if err != nil {
		n.Fail(err) // only the next start can tell which store is current
		return "", errors.Join(err, closeStore(placeholder))
	}
	w.replaceMachine(placeholder, old, true)
	n.Logger.Warn("the disk has no room for a second store, so this member has deleted its wrong keys first",
		zap.String("store", old))
	return old, nil
}

// createPlaceholder creates and opens the placeholder for m, and returns the name of its directory.
func (st *stores) createPlaceholder(m *machine.Machine) (name string, placeholder *machine.Machine, err error) {
	n := st.node
	var path string
	err = n.Stores.Locked(func() (err error) {
		name, path, err = n.Stores.Dir.NextStoreDir()
		return err
	})
	if err != nil {
		return "", nil, err
	}
	if err = store.Create(n.FS, path, n.Identity, m.Placeholder); err == nil {
		placeholder, err = st.open(path)
	}
	if err != nil {
		st.retire(name, nil)
		return "", nil, err
	}
	// They show whether a snapshot continues what this member has committed (replica.R6).
	terms, err := m.DB().TermBounds()
	if err == nil {
		err = placeholder.DB().AddTermBounds(terms)
	}
	if err != nil {
		st.retire(name, placeholder)
		return "", nil, err
	}
	return name, placeholder, nil
}

// awaitRemoval waits until the directory of a retired store is gone.
func (st *stores) awaitRemoval(ctx context.Context, name string) error {
	for {
		var names []string
		err := st.node.Stores.Locked(func() (err error) {
			names, err = st.node.Stores.Dir.StoreNames()
			return err
		})
		if err != nil || !slices.Contains(names, name) {
			return err
		}
		if st.node.life.Err() != nil {
			return ErrStopped
		}
		if err := clock.Sleep(ctx, st.node.Clock, inPlacePause); err != nil {
			return err
		}
	}
}
