// Package command represents requests to a member as values, and encodes them as commands in the
// entries of the Raft log. A request is decoded once, checked once, and then passed on as a value.
//
// Invariants:
//
//  1. Every member, the proposer included, executes what the decoders of this package read from the
//     committed bytes. The decoders read exactly what the protobuf library would read.
//  2. The value that is checked and authorised is the value that is executed. Check, package auth and
//     the machine all use the same Interval.
//  3. An entry that was decoded encodes to the same bytes again. A request in the canonical encoding
//     decodes to the value that was encoded.
//  4. An entry is understood completely or rejected (I5 in ARCHITECTURE.md).
//
// # The entry
//
// All numbers called uvarint and varint are those of encoding/binary in their shortest form.
//
//	entry    version (1 byte: 1, or 2 if it names callers)
//	         elapsed (uvarint, nanoseconds of cluster time)
//	         wall    (varint, Unix nanoseconds)
//	         count   (uvarint), then that many commands, then nothing
//
//	command  kind           (1 byte: 1 put, 2 delete range, 3 transaction, 4 compaction, 5 lease grant,
//	                         6 lease revoke, 7 lease renew, 8 lease expire, 9 auth, 10 authenticate,
//	                         11 token touch, 12 member publish, 13 member update, 14 alarm,
//	                         15 version raise, 16 member change, 17 backup mark, 18 changelog reader,
//	                         19 notices, 20 replay, 21 follow, 22 source metadata)
//	         encoding       (1 byte: 1 protobuf messages of the etcd v3 API)
//	         member         (8 bytes, little endian)  \
//	         boot           (uvarint)                  > origin: the proposer, which gets the reply
//	         sequence       (uvarint)                 /
//	         user           (uvarint length, bytes); in version 2 the caller: 1 byte, 0 before a new
//	                        caller, or how many callers the entry has named since, from 1 to 16. A
//	                        caller is its user, certificate, address, and what it came through, each
//	                        as its length and bytes
//	         auth revision  (uvarint)
//	         payload        (uvarint length, bytes)
//
// The payload is the etcd request of the same name, with these exceptions. Kinds 7 and 8 are messages with field 1, a
// varint, once for each lease; 7 is thus a LeaseKeepAliveRequest for several leases. Kind 9 is one byte for the
// operation (AuthOp) and then the request of that operation, with the password replaced by the bytes of its hash. Kinds
// 10, 11, 12, 15 to 18 and 20 to 22 are messages with the fields that their methods fields list. Kind 19 is of
// package changelog. Kinds 10 and 11 hold the SHA-256 of a token, never the token. An entry without commands only
// carries time.
//
// A member change is never in a normal entry. It is the only command of an entry that is stored
// inside a change of Raft's configuration, as the context of that change.
//
// An entry has no checksum of its own; the log and the transport have theirs. The empty Raft entry
// with which a leader begins its term is not in this format.
//
// # Use
//
// The server decodes a request (DecodePut) and checks it (Put.Check). If the decoder knew every field, the server
// proposes the bytes that it received, otherwise a new encoding (AppendPut). The proposer packs commands into an entry
// with an Encoder. The machine reads the entry with Entry.Decode, and each payload with the decoder for its kind.
package command
