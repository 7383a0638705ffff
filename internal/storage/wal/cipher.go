package wal

import (
	"crypto/cipher"

	pb "go.etcd.io/raft/v3/raftpb"
)

// An encrypted log encrypts the data of each entry with a random nonce. A key stream that depends on the offset would
// not do: files are overwritten and reused, and two copies of a directory write different entries at the same offset.

// cipherOverhead is the number of bytes by which encryption extends the data of an entry: nonce and tag.
const cipherOverhead = 12 + 16

// Cipher returns the AEAD for the segment with this sequence number. The AEAD chooses its own nonces, like that of
// cipher.NewGCMWithRandomNonce. A key for each segment keeps it far below GCM's limit on the number of messages.
type Cipher func(sequence uint64) cipher.AEAD

// overhead returns the size of an entry's payload without its data.
func (h *header) overhead() int {
	if h.encrypted {
		return entryHead + cipherOverhead
	}
	return entryHead
}

// stored returns the data of e as it is written to the current segment: encrypted, if the log is. head, the entry's
// term, index and type, is authenticated with it. The result is valid until the next call.
func (l *Log) stored(head []byte, e *pb.Entry) []byte {
	if !l.tail.encrypted {
		return e.GetData()
	}
	l.sealedHead = append(l.sealedHead[:0], head...) // passing head itself would move it to the heap in a plain log too
	sealed := l.tail.aead.Seal(l.sealed[:0], nil, e.GetData(), l.sealedHead)
	if cap(sealed) <= writeChunkBytes {
		l.sealed = sealed
	}
	return sealed
}

// data returns a copy of the data in an entry's payload. It reports false if that cannot be decrypted.
func (s *segment) data(payload []byte) (data []byte, ok bool) {
	if !s.encrypted {
		return append([]byte(nil), payload[entryHead:]...), true
	}
	data, err := s.aead.Open(nil, nil, payload[entryHead:], payload[:entryHead])
	return data, err == nil
}
