package integrity

import (
	"encoding/binary"
	"errors"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// Payloads of the peer call node.CallHash, by which members ask each other for the hash of their keys.
//
// A request is the version 1 and the revision (8 bytes). A response is the version 1, the hash (4),
// the compacted revision (8) and the hashed revision (8). Each ends with the CRC-32C (4) of all
// bytes before it. Numbers are big endian.
const hashVersion = 1

var errHashMessage = errors.New("not a question about a hash, or not an answer to one")

// keyHash is the hash of a member's keys, and the revisions that it covers.
type keyHash struct {
	hash      uint32
	compacted ident.Revision
	revision  ident.Revision
}

func appendHashRequest(rev ident.Revision) []byte {
	return codec.Seal(binary.BigEndian.AppendUint64([]byte{hashVersion}, uint64(rev)))
}

func appendHashResponse(h keyHash) []byte {
	b := binary.BigEndian.AppendUint32([]byte{hashVersion}, h.hash)
	return codec.Seal(codec.AppendUint64s(b, uint64(h.compacted), uint64(h.revision)))
}

func decodeHashResponse(b []byte) (keyHash, error) {
	r := codec.Open(b, hashVersion)
	if h := (keyHash{r.Uint32(), ident.Revision(r.Uint64()), ident.Revision(r.Uint64())}); r.Done() {
		return h, nil
	}
	return keyHash{}, errHashMessage
}

func decodeHashRequest(b []byte) (ident.Revision, error) {
	r := codec.Open(b, hashVersion)
	if rev := ident.Revision(r.Uint64()); r.Done() {
		return rev, nil
	}
	return 0, errHashMessage
}
