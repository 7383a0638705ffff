package transport

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/codec"
)

// offer announces a snapshot.
type offer struct {
	id      uint64
	size    uint64 // approximate, in bytes; 0 if unknown
	message *raftpb.Message
}

func (o offer) encode() ([]byte, error) {
	b, start := appendFrame(nil, frameOffer)
	b = binary.BigEndian.AppendUint64(b, o.id)
	b = binary.BigEndian.AppendUint64(b, o.size)
	b, err := proto.MarshalOptions{}.MarshalAppend(b, o.message)
	if err != nil {
		return nil, fmt.Errorf("encode a MsgSnap: %w", err)
	}
	if len(b) > maxOfferBytes {
		return nil, fmt.Errorf("a MsgSnap of %d bytes is %w; its data should travel in chunks", len(b), ErrTooLarge)
	}
	endFrame(b, start)
	return b, nil
}

// maxOfferBytes is the size limit for a MsgSnap without data, which has an index, a term, and the ids of the members.
const maxOfferBytes = 64 * kib

// decodeOffer reads an offer. Its message must be a MsgSnap with only metadata, because the data travels in chunks.
func decodeOffer(body []byte) (o offer, err error) {
	d := new(codec.NewReader(body))
	o.id, o.size = d.Uint64(), d.Uint64()
	o.message = &raftpb.Message{}
	if d.Failed || proto.Unmarshal(d.Rest(), o.message) != nil || o.message.GetType() != raftpb.MsgSnap ||
		o.message.GetSnapshot().GetMetadata() == nil || len(o.message.GetSnapshot().GetData()) > 0 ||
		len(o.message.GetEntries()) > 0 || len(o.message.GetResponses()) > 0 {
		return offer{}, fmt.Errorf("%w: an offer of a snapshot that is not understood", errFrame)
	}
	return o, nil
}

// appendChunk appends the frame of a chunk: its number, its checksum and its data.
func appendChunk(b []byte, n uint64, sum uint32, chunk []byte) []byte {
	b, start := appendFrame(b, frameChunk)
	b = binary.BigEndian.AppendUint64(b, n)
	b = binary.BigEndian.AppendUint32(b, sum)
	b = append(b, chunk...)
	endFrame(b, start)
	return b
}

const chunkHeaderBytes = 12

// decodeChunk reads what appendChunk writes, and verifies the checksum. chunk aliases body.
func decodeChunk(body []byte) (n uint64, sum uint32, chunk []byte, err error) {
	if len(body) < chunkHeaderBytes {
		return 0, 0, nil, fmt.Errorf("%w: a chunk of %d bytes", errFrame, len(body))
	}
	n, sum, chunk = binary.BigEndian.Uint64(body), binary.BigEndian.Uint32(body[8:]), body[chunkHeaderBytes:]
	if codec.Checksum(chunk) != sum {
		return 0, 0, nil, fmt.Errorf("%w: chunk %d of a snapshot: %w", errFrame, n, ErrCorrupt)
	}
	return n, sum, chunk, nil
}

// transferSum is the checksum of a whole transfer. It covers the checksum and the length of each chunk, beginning with
// the first chunk that the receiver wanted. It detects missing, repeated and misplaced chunks.
type transferSum struct {
	sum           uint32
	chunks, bytes uint64
}

func (t *transferSum) add(sum uint32, length int) {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], sum)
	binary.BigEndian.PutUint32(b[4:], uint32(length))
	t.sum = crc32.Update(t.sum, codec.Castagnoli, b[:])
	t.chunks++
	t.bytes += uint64(length)
}

// sentChunk is what the sender remembers about a chunk.
type sentChunk struct {
	sum    uint32
	length uint32
}

func totalOf(chunks []sentChunk) (t transferSum) {
	for _, c := range chunks {
		t.add(c.sum, int(c.length))
	}
	return t
}
