package machine

import (
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
)

// This file connects keys with leases. Times are cluster time (p.elapsed), which comes from the log and so is the same
// on all members. The digest is the running hash by which members compare their states. To spill is to commit a full
// batch in the middle of a command; after a crash, that command is undone and runs again.

// leaseExists reports whether keys may be attached to the lease.
func (r *executor) leaseExists(id ident.LeaseID) bool {
	_, exists := r.leases.Get(id)
	return exists
}

// attach moves a key from one lease to another. 0 means no lease.
func (r *executor) attach(key []byte, from, to ident.LeaseID) {
	if from == to {
		return
	}
	if from != 0 {
		r.leases.Detach(from, key)
	}
	if to != 0 {
		r.leases.Attach(to, key)
	}
}

// restoreAttachment restores the attachment of a key whose change is undone after an interrupted command. gone is the
// version that is removed, back the one that is live again.
func restoreAttachment(b *pebble.Batch, key []byte, gone, back mvcc.Row) error {
	return lease.UndoAttachment(key, back.Lease, gone.Lease,
		func(key, value []byte) error { return b.Set(key, value, nil) },
		func(key []byte) error { return b.Delete(key, nil) })
}

// grantLease creates a lease. The body of the reply has the fields ID and TTL of a LeaseGrantResponse.
func (p *Pending) grantLease(g command.LeaseGrant, owner string) error {
	switch _, exists := p.leases.Get(g.ID); {
	case g.ID == 0:
		return ErrLeaseNotFound
	case g.TTL > command.MaxLeaseTTL:
		return ErrLeaseTTLTooLarge
	case exists:
		return ErrLeaseExists
	}
	l := p.leases.GrantTo(owner, g.ID, max(g.TTL, 1), p.elapsed)
	p.digest.granted(l)
	if owner != "" {
		p.digest.records('O', []byte(owner))
	}
	p.logLease(l.ID, l.TTL)
	if r := &p.executor; r.wantResponse {
		r.body = appendVarint(append(r.body, tagLeaseID), uint64(l.ID))
		r.body = appendVarint(append(r.body, tagLeaseTTL), uint64(l.TTL))
	}
	return nil
}

// revokeLease ends a lease at a client's request.
func (p *Pending) revokeLease(r command.LeaseRevoke) error {
	if !p.executor.leaseExists(r.ID) {
		return ErrLeaseNotFound
	}
	p.endLease(r.ID, false)
	return nil
}

// renewLeases gives each lease its full TTL again. The body of the reply holds one varint for each
// lease: the TTL in seconds, or 0 if the lease does not exist.
func (p *Pending) renewLeases(renew command.LeaseRenew) error {
	for _, l := range p.leases.Renew(renew.IDs, p.elapsed) {
		if l.TTL != 0 {
			p.digest.renewed(l)
		}
		if r := &p.executor; r.wantResponse {
			r.body = appendVarint(r.body, uint64(l.TTL))
		}
	}
	return nil
}

// expireLeases ends those of the given leases whose deadline has passed; one may have been renewed since the proposal.
func (p *Pending) expireLeases(expire command.LeaseExpire) error {
	p.endEach(expire.IDs, true)
	return nil
}

// endEach ends those of the leases that exist, and with expired only those that are due. Each runs as a command of its
// own, with its own revision and its own point to restart from after a crash. The caller has begun a command and will
// end one, so an empty one is left open.
func (p *Pending) endEach(ids []ident.LeaseID, expired bool) {
	p.writer.EndCommand()
	for _, id := range ids {
		l, exists := p.leases.Get(id)
		if !exists || expired && l.Deadline > p.elapsed {
			continue
		}
		p.markStart()
		p.current.digest = p.digest.value
		p.writer.BeginCommand()
		p.endLease(id, expired)
		p.logEndedLease(id, p.writer.EndCommand())
		p.digest.end()
		p.ended++
	}
	p.markStart()
	p.current.digest = p.digest.value
	p.writer.BeginCommand()
}

// endLeaseKeys is how many keys endLease reads before it deletes them. It cannot delete while it
// reads, because the deletions change the batch that it reads from.
const endLeaseKeys = 512

// endLeaseSearches is how many keys of a lease endLease searches one by one before it tries a scan.
// A scan also passes the deleted keys between them, so it is not worth the risk for a small lease.
const endLeaseSearches = 4096

// endLease deletes the keys of a lease in order, and then the lease. It commits the batch whenever that is full, so
// memory stays bounded. After endLeaseSearches keys it scans instead of searching for each, for as long as the keys lie
// close together.
func (p *Pending) endLease(id ident.LeaseID, expired bool) {
	check := func(row mvcc.Row) {
		if row.Lease != id { // passing the arguments allocates
			invariant.Check(false, "the key %q is attached to lease %v and names lease %v", row.Key(), id, row.Lease)
		}
	}
	detach := func(key []byte) {
		p.leases.Detach(id, key)
		p.writer.SpillIfFull(p.spill)
	}
	var last []byte
	for deleted, closeTogether := 0, true; ; deleted += endLeaseKeys {
		keys := p.leases.Keys(id, last, endLeaseKeys) // starting after last skips the keys already deleted
		scanned := 0
		if closeTogether && deleted >= endLeaseSearches {
			scanned = p.writer.DeleteNeighbours(keys, func(row mvcc.Row) { check(row); detach(row.Key()) })
			closeTogether = scanned == len(keys)
		}
		for _, key := range keys[scanned:] {
			n := p.writer.DeleteRange(command.NewInterval(key, nil), mvcc.DeleteOptions{Prev: check, NoValues: true})
			invariant.Check(n == 1, "the key %q is attached to lease %v and does not exist", key, id)
			detach(key)
		}
		if len(keys) < endLeaseKeys {
			break
		}
		last = keys[len(keys)-1]
		p.step()
	}
	p.leases.Remove(id, expired)
	p.digest.leaseEnded(id)
	p.logLease(id, 0) // TTL 0 stands for the end of a lease
}
