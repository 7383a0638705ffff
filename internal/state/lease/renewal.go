package lease

import (
	"encoding/binary"
	"fmt"
	"strings"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/storage/store"
)

// A command that renews many leases writes one record for all of them, instead of one for each. It has the number of
// the renewal, the time and the ids of the leases. For a lease that was renewed again since, the record is not needed
// any more. So when there are many such records, the oldest is removed. Most of its leases have been renewed by then,
// and the others get records of their own.

const (
	// A command that renews at least minSharedRenewal leases writes one record for all of them.
	minSharedRenewal = 16
	// renewalSlack is the number of leases that the records of renewals may name, in addition to
	// twice the number of existing leases.
	renewalSlack = 1 << 12
	// maxDroppedPerRenewal limits the removal of old records. A command removes records that name
	// at most this many leases for each lease that it renews, rounded up to a whole record. Because
	// the limit is larger than one, the records also shrink after the number of leases has fallen.
	maxDroppedPerRenewal = 2

	renewalHead = 1 + 8
	renewalTail = 4
)

// renewals describes the records of renewals in the store.
type renewals struct {
	first, next uint64 // numbers of the records: from first up to but not including next
	leases      int    // number of leases that they name, counting repetitions
}

func appendRenewalKey(dst []byte, number uint64) []byte {
	dst = append(dst, store.FamilyLease, partRenewal)
	return append(binary.BigEndian.AppendUint64(dst, number), 0)
}

// appendRenewal appends the record of the leases that were renewed at the time now.
func appendRenewal(dst []byte, now uint64, ids []ident.LeaseID) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint64(append(dst, recordVersion), now)
	for _, id := range ids {
		dst = binary.BigEndian.AppendUint64(dst, uint64(id))
	}
	return codec.SealFrom(dst, start)
}

// renewal is the value of a valid record of a renewal.
type renewal []byte

// decodeRenewal checks the key, version, length and checksum of a record. The result aliases b.
func decodeRenewal(key, b []byte) (renewal, error) {
	switch r := codec.Open(b, recordVersion); {
	case len(key) != headLen+1:
		return nil, fmt.Errorf("%w: the key of a renewal is %q", ErrRecord, key)
	case r.Newer:
		return nil, fmt.Errorf("%w: a renewal has version %d, this build knows %d", ErrRecord, b[0], recordVersion)
	case r.Left() < 8+8 || r.Left()%8 != 0:
		return nil, fmt.Errorf("%w: the checksum of renewal %d does not match", ErrRecord, binary.BigEndian.Uint64(key[2:]))
	}
	return b, nil
}

func (r renewal) time() uint64 { return binary.BigEndian.Uint64(r[1:]) }
func (r renewal) len() int     { return (len(r) - renewalHead - renewalTail) / 8 }
func (r renewal) id(i int) ident.LeaseID {
	return ident.LeaseID(binary.BigEndian.Uint64(r[renewalHead+8*i:]))
}

// deadline returns the deadline that this renewal gave l.
func (r renewal) deadline(l Lease) uint64 { return r.time() + uint64(l.TTL)*NanosPerSecond }

// String returns the time and the ids of the leases.
func (r renewal) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "renewed at %d ns:", r.time())
	for i := range r.len() {
		fmt.Fprintf(&b, " %v", r.id(i))
	}
	return b.String()
}

// Renew gives leases their whole TTL again from the time now, and returns them in the order of ids, with a TTL of 0 for
// one that does not exist. The slice is valid until the next call. Many leases are stored as one shared record, not one
// each; the oldest such records are dropped when they name over twice as many leases as exist.
func (w *Writer) Renew(ids []ident.LeaseID, now uint64) []Lease {
	w.renewed, w.ids = w.renewed[:0], w.ids[:0]
	for _, id := range ids {
		l, exists := w.Get(id)
		if !exists {
			w.renewed = append(w.renewed, Lease{ID: id})
			continue
		}
		l.Deadline = max(l.Deadline, now+uint64(l.TTL)*NanosPerSecond)
		w.recordChange(change{lease: l, fresh: w.changed[id].fresh})
		w.renewed, w.ids = append(w.renewed, l), append(w.ids, id)
	}
	w.counts.Renewed += uint64(len(w.ids))
	if len(w.ids) < minSharedRenewal {
		for _, l := range w.renewed {
			if l.TTL != 0 {
				w.write(l)
			}
		}
	} else {
		w.key = appendRenewalKey(w.key[:0], w.renewals.next)
		w.record = appendRenewal(w.record[:0], now, w.ids)
		w.batch.Set(w.key, w.record)
		w.renewals.next++
		w.renewals.leases += len(w.ids)
	}
	for dropBudget := maxDroppedPerRenewal * len(w.ids); dropBudget > 0 && w.renewals.leases > 2*w.leases+renewalSlack && w.renewals.next-w.renewals.first > 1; {
		dropBudget -= w.dropOldestRenewal()
	}
	return w.renewed
}

// dropOldestRenewal removes the oldest record with which one command renewed many leases, and returns how many it
// names. A lease that still has its deadline from that record gets a record of its own.
func (w *Writer) dropOldestRenewal() int {
	w.key = appendRenewalKey(w.key[:0], w.renewals.first)
	value, ok := w.batch.Get(w.key)
	invariant.Check(ok, "renewal %d of those up to %d is not there", w.renewals.first, w.renewals.next)
	w.oldest = append(w.oldest[:0], value...)
	r, err := decodeRenewal(w.key, w.oldest)
	store.Must("forget a renewal of leases", err)
	w.batch.Delete(w.key)
	for i := range r.len() {
		if l, exists := w.Get(r.id(i)); exists && l.Deadline == r.deadline(l) {
			w.write(l)
		}
	}
	w.renewals.first++
	w.renewals.leases -= r.len()
	return r.len()
}
