package snapshot

import (
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/storage/store"
)

// A receiver that has parts of an earlier snapshot sends a list of these pieces, a few at a time and in the order of
// their keys. The Source compares them with its own view. If the records are the same, it sends the key and checksum of
// the piece instead of the records. So a transfer can resume with another sender, another view or a restarted receiver.

// comparison is what a Source knows about the receiver's pieces. The lock of the Source guards it.
type comparison struct {
	ask    func(after []byte) ([]Piece, error) // nil if the receiver has no more pieces
	pieces []Piece                             // the next pieces, in order
	whole  bool                                // the next chunk begins where the next piece begins
}

// Compare makes the Source use the records that the receiver already has. ask returns the
// receiver's pieces after a key, or from the beginning if the key is nil, and none if there are no
// more. It may block, and Chunk returns its errors. Compare must be called before the first Chunk.
func (s *Source) Compare(ask func(after []byte) ([]Piece, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.ask = ask
}

// fetchPieces asks the receiver for the next key ranges (pieces) that it still has from an interrupted transfer, if the
// chunk with this number is a new one and no pieces are left to compare. It does not hold the lock while it waits, so
// that Close is not delayed.
func (s *Source) fetchPieces(number uint64) error {
	s.mu.Lock()
	ask, after := s.mu.ask, s.mu.next.after
	needed := ask != nil && len(s.mu.pieces) == 0 && s.mu.end == 0 && number >= s.mu.next.number
	s.mu.Unlock()
	if !needed {
		return nil
	}
	pieces, err := ask(after)
	if err != nil {
		return fmt.Errorf("ask what the receiver has: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.pieces, s.mu.whole = pieces, true
	if len(pieces) == 0 {
		s.mu.ask = nil
	}
	return nil
}

// compare writes the next chunk to the buffer, for a receiver that has key ranges (pieces) from an interrupted
// transfer. If the next piece has the same checksum here, the chunk only refers to it (kindKnown); otherwise it holds
// the records. ok is false if no piece was left and no chunk was made.
func (s *Source) compare() (kind byte, ok bool, err error) {
	for len(s.mu.pieces) > 0 {
		piece, begin := s.mu.pieces[0], s.mu.next
		r, err := s.read(begin, piece.Last, 2*s.chunk)
		if err != nil {
			return 0, false, err
		}
		if r.last == nil && r.exhausted {
			s.mu.ask, s.mu.pieces = nil, nil // only the end follows
			return 0, false, nil
		}
		atPieceStart, after := s.mu.whole, r.last
		if s.mu.whole = r.complete; r.complete {
			s.mu.pieces = s.mu.pieces[1:]
			after = piece.Last
		}
		if r.last == nil {
			s.mu.next.after = piece.Last // the piece has no records any more
			continue
		}
		recipe := s.finishRecords(r, after)
		if !atPieceStart || !r.complete || xxhash.Sum64(s.mu.buffer[headLen:]) != piece.Sum {
			return kindRecords, true, nil
		}
		recipe.known = appendKnown(nil, piece.Sum, begin.after, piece.Last)
		s.mu.buffer = append(beginChunk(s.mu.buffer), recipe.known...)
		return kindKnown, true, nil
	}
	return 0, false, nil
}

// appendKnown appends the payload of a chunk that refers to a piece: its sum (8 bytes, big endian), the length of the
// previous key (uvarint; 0 at the beginning), that key, and the last key of the piece.
func appendKnown(dst []byte, sum uint64, after, last []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, sum)
	dst = binary.AppendUvarint(dst, uint64(len(after)))
	return append(append(dst, after...), last...)
}

// decodeKnown decodes a chunk that refers to records which the receiver already has: their checksum, the key before
// them (nil at the beginning) and their last key. It refuses keys that cannot be those of a store.
func decodeKnown(b []byte) (sum uint64, after, last []byte, err error) {
	r := codec.NewReader(b)
	if sum, after, last = r.Uint64(), r.Span(), r.Rest(); r.Failed || len(last) == 0 {
		return 0, nil, nil, fmt.Errorf("%w: the name of a piece is cut off", ErrChunk)
	}
	if len(after) == 0 {
		after = nil
	}
	for _, key := range [][]byte{after, last} {
		if key != nil && (store.ValidateKey(key) != nil || store.Split(key) == 0) {
			return 0, nil, nil, fmt.Errorf("%w: %x cannot be a key of a store", ErrChunk, key)
		}
	}
	return sum, after, last, nil
}
