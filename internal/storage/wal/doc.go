// Package wal is the durable Raft log. Nothing else is synced on the write path.
//
// # Invariants
//
//	W1  Every later Open finds the records that Sync has covered, unchanged and in order, or it
//	    returns a Corruption with file and offset. It never finds a record that was not appended.
//	W2  Only the end of the last write group may be dropped, and only if no witness (see Recovery) shows that it
//	    was synced (I4).
//	W3  After a failed write or sync, the log is unusable: every later writing call returns that
//	    first error.
//	W4  A segment gets its final name only after its header and all earlier segments are synced.
//	    So a damaged header in a file with a final name is corruption, and so is a missing
//	    segment.
//	W5  A sequence number is never used again for a file that contains records of an earlier use.
//	W6  Entries are removed only at the old end (Truncate), or when newer ones replace them
//	    (Append, Reset). The caller truncates only below the applied index that the store has
//	    flushed (I3).
//	W7  Limits are constants of the format. A length from a file is checked against them before it
//	    is used.
//
// # Files
//
// A directory contains segments, <sequence>.log with 16 hexadecimal digits, spare files, <number>.spare, and new.tmp or
// ahead.tmp while a file is created. A segment is allocated with its full size. The first write to an allocated block
// changes metadata, so zeros are written ahead of small appends (see zeroAhead). Old segments become spares without
// being overwritten. So most appends overwrite existing blocks, and fdatasync has no metadata to write.
// Bypassing the page cache (O_DIRECT, O_DSYNC) would save neither latency nor processor time. A write group is always
// within one segment. A group that is larger than a segment gets a segment of its own size. All numbers are
// little-endian.
//
// The header is one block of 4096 bytes:
//
//	   0  magic "HOLDFLOG"                    64  size of the segment
//	   8  version (4 bytes)                   72  end of the records in the previous segment, or 0
//	  12  flags (4 bytes)                     80  hard state: term
//	  16  sequence                            88  hard state: vote
//	  24  cluster                             96  hard state: commit
//	  32  member                             104  zeros
//	  40  incarnation                        ...
//	  48  index of the previous entry        4092  CRC-32C of bytes 0 to 4091
//	  56  term of the previous entry
//
//	flags: 1 begins a log (older segments are ignored), 2 made from an old segment, 4 has a hard state
//
// Magic, version and checksum have the same place in all future versions. Records follow, each at a multiple of 8:
//
//	0        4        8        12     13      16       24          24+length
//	+--------+--------+--------+------+-------+--------+-----------+-----------------+
//	| head   | body   | length | kind | zeros | synced | payload   | zeros to 8      |
//	+--------+--------+--------+------+-------+--------+-----------+-----------------+
//	head    CRC-32C of incarnation, sequence, offset of the record (8 bytes each) and of bytes 4 to 23
//	body    CRC-32C of the payload and the zeros after it
//	length  of the payload, at most 1 GiB
//	synced  the segment was synced up to this offset when the record was written: the witness
//	kind    1 entry:       term (8), index (8), type (1), data
//	        2 hard state:  term (8), vote (8), commit (8)
//	        3 mark:        no payload; it is written only for its witness
//
// Since head covers incarnation, sequence and offset, a misplaced record and a record from an
// earlier use of the file are not valid.
//
// Version 2 is an encrypted log (Options.Cipher). It differs only in the data of entries:
//
//	random nonce (12) | data, encrypted with AES-256-GCM | tag (16)
//
// Term, index and type stay readable and are authenticated. The checksums cover the encrypted bytes, so recovery,
// Inspect and Cut need no key.
//
// # Recovery
//
// Open reads records up to the first invalid one, at the offset X. If the segment has a successor, X must be the end
// that the successor's header names. In the last segment, Open searches the rest for valid records. The log is corrupt
// if a witness says that data at or after X was synced. Witnesses are the synced offset of a later record, the applied
// index of the store, and the commit index of a hard state. Otherwise the data after X was never acknowledged. If there
// is any, the log continues in a new segment, whose header says that the old one ends at X. In the old segment, such
// data could become valid again after new records.
//
// A seal at X says that the segment had a successor. In the last segment that is corruption too.
//
// Before the log continues, Open writes all data again that no record calls synced, and syncs it. After a kill,
// such data may be only in the page cache. After a failed sync it may be in the page cache, marked
// as clean, without ever having reached the disk.
//
// So Open always detects a flipped bit, or a lost block of 4 KiB, in a log that was marked after
// its last sync. There are three exceptions, and none loses data: the marks themselves; records
// after the last sync, such as a commit index, which Raft finds again; and the unused rest. Open
// logs a warning if it can tell leftover records from the bytes of an earlier use of the file.
//
// The order of records makes the commit index a reliable witness. A hard state follows the entries
// that it commits, so an intact prefix with a commit index has these entries. The commit index can
// be above the last entry only if something is missing, as in a file of another day, or if it is in
// a segment header, before which everything is synced.
//
// # Assumptions about disks
//
// After a power cut, a sector (512 bytes or more) has its old contents or those of the last write.
// Writing the same bytes to a sector again never damages it. Any combination of the sectors that
// were not synced may survive. When a disk has answered a flush, the data is durable.
//
// # Use
//
// One goroutine owns the log and calls the writing methods: Append, Sync, Mark, Truncate, Evict,
// Reset, PrepareSpare, DropSpare, BeginPurge, ContinuePurge, Close. Other goroutines may call
// Entries, Term, FirstIndex, LastIndex, HardState, Bytes and SizeSince at the same time.
package wal
