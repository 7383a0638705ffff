package node

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/mailbox"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
)

// Stores locates and opens a member's stores. Snapshots from other members become stores beside the
// current one, and then replace it.
type Stores struct {
	Dir *datadir.Dir // while the node runs, only with Locked
	// Open opens the store in a directory and its machine. The directory must not be in use.
	Open func(path string) (*machine.Machine, error)

	// busy guards Dir. Its holder waits for the disk, and a goroutine that waited for a mutex meanwhile would stop the
	// simulator's time.
	busy chan struct{}
}

// NewStores returns the Stores of a data directory.
func NewStores(dir *datadir.Dir, open func(path string) (*machine.Machine, error)) *Stores {
	return &Stores{Dir: dir, Open: open, busy: make(chan struct{}, 1)}
}

// Locked calls do while no other goroutine uses Dir.
func (s *Stores) Locked(do func() error) error {
	defer s.lock()()
	return do()
}

func (s *Stores) lock() (unlock func()) {
	s.busy <- struct{}{}
	return func() { <-s.busy }
}

// stores is the node's record of the stores beside the current one.
type stores struct {
	node    *Node
	closing mailbox.Mailbox[*retiredStore]

	unfinished struct { // see unfinished.go
		sync.Mutex
		name  string        // directory where a snapshot was arriving; "" if there is none
		since time.Duration // when the transfer ended
	}
}

// retiredStore is a store that is no longer current, or never was. It is closed and removed when its
// last reader has finished.
type retiredStore struct {
	name    string           // of the store's directory
	machine *machine.Machine // nil if it is not open
}

// retire hands a store over to be closed and removed when its last reader has finished.
func (st *stores) retire(name string, m *machine.Machine) {
	st.closing.Put(&retiredStore{name, m})
}

// remove closes and removes a retired store unless it has readers. It reports whether the store is
// closed. If its directory cannot be removed, the next start tries again.
func (st *stores) remove(r *retiredStore) bool {
	if !r.close() {
		return false
	}
	defer st.node.Stores.lock()()
	if err := st.node.Stores.Dir.RemoveStore(r.name); err != nil {
		st.node.Logger.Warn("an old store could not be removed; the next start tries again", zap.String("store", r.name), zap.Error(err))
	}
	return true
}

// close closes the store unless it has readers, and reports whether it is closed.
func (r *retiredStore) close() bool {
	if r.machine == nil {
		return true
	}
	if !r.machine.DB().RejectReaders() {
		return false
	}
	closeStore(r.machine)
	r.machine = nil
	return true
}

// closeStore closes a store that is no longer needed, whatever its state.
func closeStore(m *machine.Machine) error {
	return errors.Join(m.Close(), m.DB().Close(false))
}

// run sends the snapshots that raft asks for, ends transfers that take too long, and closes and removes retired stores.
func (st *stores) run() {
	ticker := st.node.Clock.NewTicker(flushCheckInterval)
	defer ticker.Stop()
	var old []*retiredStore
	defer func() {
		st.closing.Put(old...) // closeRetired closes them
		st.node.Snapshots.close()
	}()
	for {
		old = slices.DeleteFunc(append(old, st.closing.Take(nil)...), st.remove)
		st.node.Snapshots.expire()
		st.expireUnfinished()
		for _, m := range st.node.Snapshots.wanted.Take(nil) {
			st.node.Snapshots.send(m)
		}
		select {
		case <-st.node.stop:
			return
		case <-ticker.C():
		case <-st.closing.Wake():
		case <-st.node.Snapshots.wanted.Wake():
		}
	}
}

// closeRetired closes the remaining retired stores after every goroutine has ended, and waits for their readers first.
// The next start removes their directories.
func (st *stores) closeRetired() {
	for _, r := range st.closing.Take(nil) {
		if r.machine != nil {
			r.machine.DB().AwaitReaders()
		}
		r.close()
	}
}

// errNoStores refuses snapshots if Config.Stores is nil.
var errNoStores = errors.New("this member was started without a directory for snapshots")

// open opens a complete store that was built from a snapshot, and checks that it has this member's identity.
func (st *stores) open(path string) (*machine.Machine, error) {
	m, err := st.node.Stores.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open the store of a snapshot: %w", err)
	}
	if m.DB().Identity != st.node.Identity {
		return nil, errors.Join(fmt.Errorf("%w: %s", store.ErrIdentity, path), closeStore(m))
	}
	return m, nil
}
