// Package lease is the table of leases. It knows when each lease ends in cluster time, and which keys are attached to
// it. It has no clock: the time is a number of nanoseconds that an entry carries.
//
// Invariants:
//
//	L1  A key is attached to the lease that its latest version names, and to no other. The machine
//	    attaches and detaches keys in the batch that writes the key.
//	L2  Only a command ends a lease: a revocation, or an expiry that finds the lease still due.
//	    The deadline of a lease never moves back, except by SetTTL during a migration.
//	L3  Readers see the leases of committed batches. The Writer also sees its own changes.
//	L4  The heap by deadline never delays the end of a lease. The time of a lease in the heap is
//	    at most its deadline, one TTL after its grant was published, or RetryAfter after the time
//	    at which Due has last returned the lease.
//
// The table is in memory, with about 70 bytes for each lease. Open reads it from the store. The
// attached keys are only in the store, so that a lease can have millions of them.
//
// # Records
//
// The records belong to the store's family of leases. Numbers are big endian.
//
//	l g <id, 8> 00            ->  version (1 byte: 1) | TTL in seconds (8) | deadline (8) | crc32c (4)
//	                          or, with an owner: version (1 byte: 2) | TTL | deadline | owner | crc32c (4)
//	l h <number, 8> 00        ->  version (1 byte: 1) | time (8) | ids of leases renewed then (8 each) | crc32c (4)
//	l k <id, 8> <key> 00      ->  nothing
//
// # Use
//
// The applier is the only writer. It calls Begin with a batch, then Grant, Renew, Remove, Attach, Detach and the
// Writer's methods for reading. It commits the batch and then calls Publish. Any goroutine may read the Table.
package lease
