// Package mvcc stores every version of every key and answers reads at any revision that is not
// compacted.
//
// The data lies in two families of keys in the member's Pebble store:
//
//	'v' key 0x00 ^revision(8, big endian) 0x09          -> a row, or a tombstone
//	'h' revision(8, big endian) sub(4, big endian) 0x00 -> history record of change number sub
//
// The inverted revision sorts the newest version of a key first.
//
// A row is a KeyValue in protobuf encoding, with its fields in the order key, create_revision,
// mod_revision, version, lease, value. A response is built by concatenating stored rows; nothing is
// encoded again. The value comes last, so a keys-only response is a prefix of the same bytes.
//
//	+-----+--------+-----+---------+-------+-------+
//	| key | create | mod | version | lease | value |
//	+-----+--------+-----+---------+-------+-------+
//	|<---- keys only --------------------->|
//
// If values have much text in common, their rows are stored in packed form; see pack.go.
//
// A tombstone is the sub of its delete, in four bytes. That is shorter than any row, so a count
// needs only the lengths of values. A history record is
//
//	+------+-------------------+-----------------+-----+---------------------------------+
//	| kind | previous revision | length of key   | key | row, if superseded in its own   |
//	| (1)  | (8, big endian)   | (4, big endian) |     | revision and not a delete       |
//	+------+-------------------+-----------------+-----+---------------------------------+
//
// The previous revision is the mod revision of the version that was live before this revision, 0 if
// there was none. A transaction may change a key several times in one revision, but 'v' holds one
// version of a key per revision. All changes of the key but the last are then marked as superseded,
// and the rows of superseded puts are kept in the history.
//
// The applier, named in many comments, is the goroutine that applies committed entries. While a
// member runs, no other goroutine writes new versions of keys.
//
// Invariants:
//
//	V1  A command that changes keys takes exactly one revision, and all its changes carry it
//	    (machine.M3). Events leave in the order of (revision, sub), each exactly once
//	    (machine.M4).
//	V2  Publishing has a fixed order: commit the batch to Pebble, update the row cache, publish
//	    the revision, publish the compacted revision.
//	V3  A cached row answers a read at revision R only if its mod revision is at most R. A reader
//	    adds a row to the cache only if no key of the row's bucket was written after the reader's
//	    revision. A new Store starts with an empty cache.
//	V4  A version that a read at or above the compacted revision needs is never deleted. Deleting
//	    starts only after the compacted revision is published. So a reader that opens its iterator
//	    first and loads the compacted revision afterwards knows whether versions may be missing
//	    from the iterator.
//	V5  The cursor of local deleting is written together with the deletions, in one batch or one
//	    store.Removal. No response of a member, HashKV included, depends on how far its deleting
//	    has got.
//	V6  The bytes of a large answer are reserved from the shared budget before they are read. A
//	    reader that waits for the budget holds no part of it, and no scan slot.
//	V7  rangeCounts includes a revision before that revision is published. Its counts are exact at
//	    every revision that it answers for. At older revisions the history or a scan gives the count.
//	V8  The applier enters every change into the index of keys when it publishes the change.
//	    Scans use an entry only for the version with its mod revision.
//	    An entry describes the newest published version of its key. A key
//	    without an entry is known to be absent only if the index has as many rows as there are
//	    live keys.
//	V9  The buffer of an answer is reused only after its receiver has said, by Recycle, that
//	    nobody reads it any more.
//	V10 Rows yield exactly the bytes that the answer would have if it were built, or an error.
//	V11 A scan skips only keys that are not live at its revision. So no answer depends on which
//	    empty spans a member remembers. skipper.go has the argument.
//
// Writing: the applier opens one Writer per batch (Begin), runs each command between BeginCommand
// and EndCommand, fills the applied record (Fill), commits the batch and calls Publish.
//
// Reading: any goroutine may read at the same time, through Store.Range, a View or a RangeStream.
// Readers share the row cache, the budget and rangeCounts. Their locks are held at most for copying
// one row or the list of segments, or for a search of the latest creations and deletions.
//
// Compaction: one goroutine of each member deletes what a compaction made invisible ("local
// deleting"). It first offers the work to Rewrite and then to Prune, which do all of it at once
// where that is cheaper. It then calls CompactStep until nothing is left, and MeasureDropped.
// Rewrite pauses the applier for a moment. Reclaim, which any goroutine may call, then frees the
// disk space.
//
// Index of keys: another goroutine calls IndexKeys when NeedsIndexing reports true.
//
// Optimizations, each with the benchmark that shows its gain. The names in lower case are rows of
// bench.
//
//	rowCache        latest rows, for reads and the applier    get-serializable, objects
//	Prefetch        parallel reads before an expiry or replay kube-50k (p99 of writes)
//	rangeCounts     the count of a range without a scan       count
//	skipper         scans seek past deleted keys              deleted-keys
//	countCache      the count of each later page of a list    pages
//	scanSlots       scans leave processors to writes          put-beside-lists
//	bufferPool      large answers reuse their memory          list (memory)
//	Rewrite         compaction of a small store               versions
//	Prune           compaction of many versions               compaction
//
// keyIndex saves a put the search in the tables. Its gain shows with millions of keys or large
// values: run the rows large and cost-100kB with and without --index-bytes=0.
// Writer.last keeps transactions with compares from causing such an index to be built.
//
// The package starts no goroutine and reads no clock.
//
// A command with very many effects is written to the store in several batches, at a revision that
// is not published yet. If the process ends in between, Undo removes everything above the revision
// of the applied record before anything is read, and the command runs again.
//
// Applying cannot fail, so a Writer panics with a store.Failure when the store fails. Readers get
// the failure as an error.
package mvcc
