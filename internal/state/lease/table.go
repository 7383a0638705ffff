package lease

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/storage/store"
)

// MaxTTL is the longest TTL, in seconds. With it, deadlines cannot overflow for three centuries.
const MaxTTL = 9_000_000_000

// NanosPerSecond converts a TTL to cluster time.
const NanosPerSecond = 1_000_000_000

// Grace is the time between the deadline of a lease and its end, in nanoseconds. Because of it, a
// keep-alive that follows the grant or the last keep-alive within that time need not be logged: the
// lease still lives for its whole TTL.
const Grace = NanosPerSecond / 10

// Lease is a lease. Its deadline is in cluster time, which comes from the log and so is the same on all members.
type Lease struct {
	ID       ident.LeaseID
	TTL      int64  // in seconds, from 1 to MaxTTL
	Deadline uint64 // in nanoseconds of cluster time; the lease may be ended from then on
	Owner    string // the tenant that has granted it, or ""; it never changes
}

// slot is the memory of a lease. A free slot has a TTL of 0.
type slot struct {
	ID       ident.LeaseID
	TTL      int64
	Deadline uint64
	at       uint32 // index in order
	owner    uint32 // see owners
}

// slotOf returns the slot of a new lease, and counts the lease for its owner. The caller holds the lock.
func (t *Table) slotOf(l Lease) slot {
	return slot{ID: l.ID, TTL: l.TTL, Deadline: l.Deadline, owner: t.mu.owners.add(l.Owner)}
}

// leaseIn returns the lease in a slot. The caller is the applier or holds the lock.
func (t *Table) leaseIn(s *slot) Lease {
	return Lease{ID: s.ID, TTL: s.TTL, Deadline: s.Deadline, Owner: t.mu.owners.name(s.owner)}
}

// Table has the leases of a store. Only the applier, the goroutine that applies committed entries, may call Begin and
// Publish. Any goroutine may call the other methods.
//
// Only the applier changes index, slots and owners, so it may read them without the lock, but it holds the
// lock for changes. order is always guarded by the lock.
type Table struct {
	db *store.DB
	mu struct {
		sync.RWMutex
		index  map[ident.LeaseID]uint32
		slots  []slot
		free   []uint32
		owners owners
		order  expiryHeap
		now    uint64 // see SetTime
	}
	renewals renewals // only for the applier
	writer   Writer
	open     bool
}

// Open reads the leases of a store. The errors are ErrRecord and failures of the store.
func Open(db *store.DB) (*Table, error) {
	t := &Table{db: db}
	t.mu.index = make(map[ident.LeaseID]uint32)
	o := RecordOptions()
	err := db.Visit(o.LowerBound, o.UpperBound, func(key, value []byte) error {
		if key[1] == partRenewal {
			return t.loadRenewal(key, value)
		}
		l, err := decodeLease(key, value)
		if err != nil {
			return err
		}
		t.mu.index[l.ID] = uint32(len(t.mu.slots))
		t.mu.slots = append(t.mu.slots, t.slotOf(l))
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the leases: %w", err)
	}
	for i := range t.mu.slots {
		t.mu.order = append(t.mu.order, expiry{t.mu.slots[i].Deadline, uint32(i)})
	}
	t.mu.order.heapify(t.mu.slots)
	return t, nil
}

// loadRenewal applies a stored renewal: one numbered record for many leases that one command renewed. The records of
// all leases have been read before.
func (t *Table) loadRenewal(key, value []byte) error {
	r, err := decodeRenewal(key, value)
	if err != nil {
		return err
	}
	number := binary.BigEndian.Uint64(key[2:])
	if t.renewals.next == 0 {
		t.renewals.first = number
	} else if number != t.renewals.next {
		return fmt.Errorf("%w: after renewal %d comes %d", ErrRecord, t.renewals.next-1, number)
	}
	t.renewals.next = number + 1
	t.renewals.leases += r.len()
	for i := range r.len() {
		if at, exists := t.mu.index[r.id(i)]; exists {
			s := &t.mu.slots[at]
			s.Deadline = max(s.Deadline, r.deadline(t.leaseIn(s)))
		}
	}
	return nil
}

// Len returns the number of leases.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.mu.index)
}

// ShortestTTL scans the leases for the shortest TTL. Without leases it returns MaxTTL.
func (t *Table) ShortestTTL() time.Duration {
	t.mu.RLock()
	defer t.mu.RUnlock()
	shortest := int64(MaxTTL)
	for i := range t.mu.slots {
		if ttl := t.mu.slots[i].TTL; ttl != 0 {
			shortest = min(shortest, ttl)
		}
	}
	return time.Duration(shortest) * time.Second
}

// Get returns a lease and whether it exists.
func (t *Table) Get(id ident.LeaseID) (Lease, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.get(id)
}

// Fresh reports whether a keep-alive of an existing lease at the time now needs no new deadline (Grace).
func (l Lease) Fresh(now uint64) bool { return l.Deadline+Grace >= now+uint64(l.TTL)*NanosPerSecond }

// get returns a lease and whether it exists. The caller is the applier or holds the lock.
func (t *Table) get(id ident.LeaseID) (Lease, bool) {
	i, ok := t.mu.index[id]
	if !ok {
		return Lease{}, false
	}
	return t.leaseIn(&t.mu.slots[i]), true
}

// All returns the leases of one moment, ordered by deadline.
func (t *Table) All() []Lease {
	all := make([]Lease, 0, t.Len())
	t.mu.RLock()
	for i := range t.mu.slots {
		if l := &t.mu.slots[i]; l.TTL != 0 {
			all = append(all, t.leaseIn(l))
		}
	}
	t.mu.RUnlock()
	slices.SortFunc(all, ByDeadline)
	return all
}

// ByDeadline orders leases by their deadlines, and then by their ids.
func ByDeadline(a, b Lease) int {
	return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), cmp.Compare(uint64(a.ID), uint64(b.ID)))
}

// Keys is EachKey for the last complete batch.
func (t *Table) Keys(id ident.LeaseID, visit func(key []byte) bool) error {
	if err := t.db.Enter(); err != nil {
		return err
	}
	defer t.db.Leave()
	snapshot := t.db.Snapshot()
	defer snapshot.Close()
	return EachKey(t.db, snapshot, id, visit)
}

// put adds a new lease, or sets a later deadline of an existing one. A new lease is not due until a whole TTL from now,
// so that a grant that was applied late does not count against its client. The caller holds the lock.
func (t *Table) put(l Lease) {
	if i, ok := t.mu.index[l.ID]; ok {
		// The lease moves in the heap when its old time has come.
		invariant.Check(l.Deadline >= t.mu.slots[i].Deadline, "the deadline of lease %v falls", l.ID)
		t.mu.slots[i].Deadline = l.Deadline
		return
	}
	var i uint32
	if n := len(t.mu.free); n > 0 {
		i, t.mu.free = t.mu.free[n-1], t.mu.free[:n-1]
	} else {
		i = uint32(len(t.mu.slots))
		t.mu.slots = append(t.mu.slots, slot{})
	}
	t.mu.slots[i] = t.slotOf(l)
	t.mu.index[l.ID] = i
	t.mu.order.push(t.mu.slots, expiry{max(l.Deadline, t.mu.now+uint64(l.TTL)*NanosPerSecond), i})
}

// SetTime sets the cluster time, or 0 if that is not known. Due does not return a new lease until
// one TTL after it was published. So the time that a grant has waited for the applier does not
// count against its client, who could not renew the lease before the answer.
func (t *Table) SetTime(now uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.now = now
}

// remove removes a lease. The caller holds the lock.
func (t *Table) remove(id ident.LeaseID) {
	i, ok := t.mu.index[id]
	if !ok {
		return
	}
	delete(t.mu.index, id)
	t.mu.order.remove(t.mu.slots, t.mu.slots[i].at)
	t.mu.owners.remove(t.mu.slots[i].owner)
	t.mu.slots[i] = slot{}
	t.mu.free = append(t.mu.free, i)
}
