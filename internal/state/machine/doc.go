// Package machine is the replicated state machine of a member: keys, leases, users, members and
// alarms. The packages that hold these parts do not know each other; this package connects them.
//
// Invariants (those named I are in ARCHITECTURE.md):
//
//	M1  The same entries in the same order give the same state and the same replies on every member.
//	M2  The effects of an entry and its index reach the store in one transaction, or not at all. I2 says
//	    how this holds for entries too large for one batch.
//	M3  A command that changes keys increases the revision by one. Any other command leaves it unchanged,
//	    except a cut-over whose source is lost (command.CutOver).
//	M4  Events leave in revision order, each exactly once.
//	I2  The effects of an entry and its index reach Pebble in one batch, or in several with a cursor, so
//	    that replay executes each command exactly once.
//	I5  Apply is a pure function of the store and the entry. A member that meets a committed command it
//	    does not fully understand stops instead of guessing.
//
// The machine has no clock, no source of randomness and no goroutine. One goroutine at a time may call it. Other
// goroutines may call the methods that say so; what these return is replaced as a whole, never changed in place.
//
// A command that is refused writes nothing, and the other commands of its entry still take effect.
// This holds because each command does all its checks before its first write. The refusal is part
// of the Reply. An error from Apply is never a refusal: it means that the disk has failed, or that
// the log holds something no member would have proposed. The member then stops.
//
// # Very large commands
//
// A deletion of millions of keys does not fit into one batch. While such a command runs, the machine spills the batch
// into Pebble each time it is full. The spilled changes have a revision that is not published yet, so no reader of keys
// sees them. Readers of other records use store.DB.Snapshot, which shows the store before the batch.
//
// Each spill also writes two records. The applied record is that of the moment before the command: the position
// of the last whole entry, with the revision and counters after the finished commands. The cursor is
//
//	m "cursor" 00  ->  version (1 byte: 1) | index (8 BE) | term (8 BE) | command (4 BE) | digest (8 BE) |
//	                   crc32c (4 BE)
//
// or version 2, with the changelog record of the finished commands before the checksum, if a changelog record is made
// of the entry. It names the entry, the unfinished command in it, and the running digest before that command. The batch
// that finishes the entry deletes the cursor and advances the applied position.
//
// If Open finds a cursor, the process ended during such a command. Open then removes all changes
// above the applied revision, which are those of the unfinished command. Replay of the entry starts
// at that command and does not repeat the commands before it. So a spill does not have to record
// how far a transaction had come, which of its compares held, or what it had answered.
//
// # Leases
//
// A key is attached to the lease that its latest version names. Puts, deletes and the undoing of an interrupted command
// update the attachment in the batch that writes the key. When a lease ends, its keys are deleted in one revision. A
// command that expires several leases counts as one command for each of them, as far as revision, digest and cursor are
// concerned. After an interruption it finds that some of its leases are already gone, and continues with the others.
// Leases end in cluster time, which is the largest elapsed value of all entries so far.
//
// # Following another store
//
// While a cluster follows another store, only the source changes keys, leases and users. The
// machine refuses the commands of clients that change them, and replays the revisions of the source
// (replay.go). It computes the create revision and the version of each key as always, and they must
// be those of the source. The rules for the cut-over are in follow.go.
//
// # The running digest
//
// The digest is a chain of xxhash64 over the effects of all entries. Members at the same position
// have the same digest. See digest.go.
//
// # Use
//
// Genesis fills a new store. Open rebuilds the machine from a store, at start and after a snapshot. Committed entries
// are applied in batches: Begin, Apply for each of several whole entries, Commit. After Commit the replies may be sent.
// Read-only transactions are not applied; ReadTxn answers them from a view.
package machine
