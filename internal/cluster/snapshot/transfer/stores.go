package transfer

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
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

// SideStores is the record of the stores beside the current one. Any goroutine may call its methods.
type SideStores struct {
	c       Member
	dir     *Stores // nil if the member has no directory for snapshots
	fs      vfs.FS
	closing mailbox.Mailbox[*retiredStore]
	retired atomic.Int32 // stores that are retired and not removed yet

	unfinished struct { // see unfinished.go
		sync.Mutex
		name  string        // directory where a snapshot was arriving; "" if there is none
		since time.Duration // when the transfer ended
	}
}

// NewSideStores returns the record for the stores in dir, which are on fs. If dir is nil, snapshots are refused.
func NewSideStores(c Member, dir *Stores, fs vfs.FS) *SideStores {
	st := &SideStores{c: c, dir: dir, fs: fs, closing: mailbox.New[*retiredStore]()}
	if dir != nil && dir.Dir != nil {
		st.keepUnfinished(dir.Dir.Unfinished())
	}
	return st
}

// RemoveAll has the remains of an interrupted snapshot removed, and reports whether only the current store is left.
func (st *SideStores) RemoveAll() (done bool, err error) {
	if st.dir == nil {
		return true, nil
	}
	st.RemoveUnfinished()
	defer st.dir.lock()()
	names, err := st.dir.Dir.StoreNames()
	return !slices.ContainsFunc(names, func(name string) bool { return name != st.dir.Dir.StoreName() }), err
}

// retiredStore is a store that is no longer current, or never was. It is closed and removed when its
// last reader has finished.
type retiredStore struct {
	name    string           // of the store's directory
	machine *machine.Machine // nil if it is not open
}

// Retire hands a store over to be closed and removed when its last reader has finished.
func (st *SideStores) Retire(name string, m *machine.Machine) {
	st.retired.Add(1)
	st.closing.Put(&retiredStore{name, m})
}

// any reports whether there is an unfinished or a retired store.
func (st *SideStores) any() bool {
	st.unfinished.Lock()
	defer st.unfinished.Unlock()
	return st.unfinished.name != "" || st.retired.Load() > 0
}

// removedBytes returns the size of the files of earlier members that the data directory keeps.
func (st *SideStores) removedBytes() int64 {
	if st.dir == nil {
		return 0
	}
	return st.dir.Dir.SetAsideBytes()
}

// remove closes and removes a retired store unless it has readers. It reports whether the store is
// closed. If its directory cannot be removed, the next start tries again.
func (st *SideStores) remove(r *retiredStore) bool {
	if !r.close() {
		return false
	}
	defer st.retired.Add(-1)
	defer st.dir.lock()()
	if err := st.dir.Dir.RemoveStore(r.name); err != nil {
		st.c.Logger.Warn("an old store could not be removed; the next start tries again",
			zap.String("store", r.name), zap.Error(err))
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
	CloseStore(r.machine)
	r.machine = nil
	return true
}

// CloseStore closes a store that is no longer needed, whatever its state.
func CloseStore(m *machine.Machine) error {
	return errors.Join(m.Close(), m.DB().Close(false))
}

// CloseRetired closes the remaining retired stores after every goroutine has ended, and waits for their readers first.
// The next start removes their directories.
func (st *SideStores) CloseRetired() {
	for _, r := range st.closing.Take(nil) {
		if r.machine != nil {
			r.machine.DB().AwaitReaders()
		}
		r.close()
	}
}

// errNoStores refuses snapshots if the member has no Stores.
var errNoStores = errors.New("this member was started without a directory for snapshots")

// open opens a complete store that was built from a snapshot, and checks that it has this member's identity.
func (st *SideStores) open(path string) (*machine.Machine, error) {
	m, err := st.dir.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open the store of a snapshot: %w", err)
	}
	if m.DB().Identity != st.c.Identity {
		return nil, errors.Join(fmt.Errorf("%w: %s", store.ErrIdentity, path), CloseStore(m))
	}
	return m, nil
}
