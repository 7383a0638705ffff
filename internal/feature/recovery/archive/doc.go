// Package archive holds the files of a continuous archive: what has changed in the store of a
// cluster, in sorted files from which the state at any revision can be read back.
//
// The terms are those of PostgreSQL and Litestream:
//
//	timeline         the unbroken history of one cluster, in a folder of its own; a restore begins a new one
//	position         a revision and the index of a log entry
//	base backup      a file with the whole state at one position
//	segment          a file with the changes between two positions; small ones are merged into larger ones
//	restore point    a position whose time is known, with the leases, users and roles of that time
//	recovery target  the revision or time to restore
//	recovery window  a base backup and the segments that continue it without a gap
//	backup ID        a random number that a leader puts into the Raft log and into its files
//
// Messages, log fields and stored names call a timeline "line", a segment "part", and a restore test "trial".
//
// Invariants:
//
//	C1  The state at a restore point is, for each key, the newest row that is not after the restore point. That holds
//	    for keys, leases, users and roles alike.
//	C2  All files of a timeline record the same history. Files may overlap, and a row may be in several of them.
//	    Any set of files that covers the changes from a base backup to a restore point gives the same state there.
//	C3  A file with changes holds a row for everything that differs between its two positions. It names the
//	    revisions within that can be restored: a compaction may have deleted the others before they were
//	    written.
//	C4  A file that was changed or cut short is recognised before any of its rows is used for a result.
//	C5  An unusable file or a failed request never leads to another state or another timeline.
//	C6  The state at a time is given only if the archive shows that the cluster had it then, or with a warning that says
//	    what it does not show.
//	C7  A timeline is encrypted from its beginning or never. Without a key, an encrypted timeline shows only names, sizes and "about". A key
//	    that is missing, wrong or out of reach never makes a file unusable.
//	C8  A data key is stored before its first use, and always has a key object from then on.
//	C9  Nobody can know whether a timeline is still in use. So only its writer, or an operator who names it, takes a key off it.
//
// # A file
//
// All numbers are big endian.
//
//	header   "HFARCHIV" | version u32 | level u8 | machine version u32 | backup ID u64 | start: revision u64, index u64 |
//	         length of the restore points u32 | crc32c of all this u32
//	points   count, then for each restore point: time, index, term, revision, first restorable,
//	         uncertain since | crc32c u32
//	blocks   length of the compressed rows u32, from 1 | method u8 | compressed rows | crc32c of all this u32
//	index    0 u32 | length of what follows u32 | where the first block is | for each block: its length, and the
//	         least key that it can have | crc32c of all but the 0 u32
//	filter   number of blocks u32 | blocks of 60 bytes | each with crc32c u32
//	footer   rows u64 | index u64 | filter u64 | length of the file u64 | first complete revision u64 | crc32c u32
//
// The filter is a Bloom filter of the versions of keys. One block has all bits of a key, so a reader finds out by two
// short reads that a file lacks a key. Version 1 has neither index nor filter; it ends with 0 u32 | rows u64 | length
// of the file u64 | crc32c of these three u32.
//
// Magic and version stay where they are in every version to come. Numbers within restore points, and within
// rows, are varints; those of a restore point but the last are differences from the restore point before. The methods are 0 as
// it is, 1 Zstandard, 2 S2. A row is
//
//	bytes shared with the key before | length of the rest | rest | at | when | by | 0, or 1 + length of the record | record
//
// Rows are sorted by key, and those of one key from new to old. The key is that of the store, for a
// version of a user's key without the revision. Its first byte is the family. "At" is a revision for
// versions of keys, and the index of a log entry for everything else. "When" is a time in seconds, as a signed
// difference from the row before. "By" is 0 if nobody knows who has asked for the change, and otherwise the number of an author:
// the first row of a block that names an author has it in full after the number. Version 1 has neither. A row without a record says
// that there is none from here on. A row whose key is a family alone says that the file lists all
// records of that family at this index, and that all others are gone.
//
// cipher.go describes the objects of an encrypted timeline, and keys.go its data keys.
//
// # Use
//
//	size, err := archive.WriteFile(out, header, points, eachRow)
//	summary, plan, err := archive.Locate(ctx, timelines, "", target)
//	err = plan.VisitState(ctx, func(r *archive.Row) error { … })
//
// Verify says what is wrong with a timeline. OpenKeyRange reads the rows of a few keys. The package starts no goroutine
// and reads no clock.
package archive
