// Package snapshot copies the state of one member into the store of another. A Source presents a
// consistent view of a store as a sequence of chunks, and a Builder creates a new store from them.
//
// # Invariants
//
//	Z1  A Source reads one view of the store, so records, applied position and configuration
//	    belong to the same moment. It delays no reader or writer, and its memory does not grow
//	    with the store.
//	Z2  Chunk returns the same bytes for the same number, for at least the last 512 chunks. An older
//	    chunk is refused and never differs.
//	Z3  Records are sent in the order of their keys, from all families, without those that belong
//	    to one member (store.IsLocal). The view contains no part of a command, but that of an older
//	    release may. As after a crash, opening the store undoes that part, and the entry after the
//	    snapshot applies the command again.
//	Z4  A Builder accepts a chunk only if its number, its checksum and the order of its keys are
//	    correct. It finishes only if the counts and the checksum of the whole are correct, and the
//	    new store has the announced position.
//	Z5  The output of a Builder is a store only after Finish has returned. It is then complete,
//	    durable, and marked as adopted.
//	Z6  Data of an interrupted transfer is reused only if the next sender has the same records, as
//	    their checksum shows. It counts in the checksum of the whole like received data (see
//	    Partial and Source.Compare).
//
// # The chunks
//
// Each chunk, all numbers big endian:
//
//	+--------+---------+------+-------+--------+--------+--------+---------+
//	| "HSNP" | version | kind | zeros | number | length | crc32c | payload |
//	|   4    |    1    |   1  |   2   |   8    |   4    |   4    |         |
//	+--------+---------+------+-------+--------+--------+--------+---------+
//
// The checksum covers the 20 bytes before it and the payload. length is the length of the payload. Magic, version and
// checksum have the same place in all future versions. Numbers begin at 0 and increase by one. There are four kinds:
//
//	1 head      chunk 0: id u64 | cluster u64 | index u64 | term u64 | revision u64 | bytes u64 |
//	            store format u32 | machine version u32
//	2 records   one after another: shared (uvarint) | rest (uvarint) | length of the value (uvarint) | rest of the key |
//	            value; shared is how many bytes the key has in common with the one before it, 0 in the first of a chunk
//	4 known     instead of records that the receiver has: sum u64 | length of the previous key (uvarint) | that key |
//	            last key; sum is xxhash64, seed 0, of the payload that the records would have
//	3 end       the last chunk: records u64 | bytes u64 | checksum u64
//
// The bytes in a head are an estimate of the size on disk. Those in an end are the exact size of all keys and values.
// The checksum in the end is the value of C after the last chunk before it. C begins at 0, and each chunk replaces it
// by xxhash64, seed 0, of C (8 bytes) and the chunk's payload.
//
// # Use
//
//	source, err := snapshot.Open(db, id)         builder := snapshot.NewBuilder(fs, dir, identity, want, options)
//	for n := uint64(0); ; n++ {                  for { builder.Write(builder.Next(), chunk) }
//		chunk, err := source.Chunk(n)            builder.Finish()
//	}
//	source.Close()
//
// The package has no goroutines and no clock. Only one goroutine at a time may use a Source or a
// Builder, but Source.Close may be called at any time.
package snapshot
