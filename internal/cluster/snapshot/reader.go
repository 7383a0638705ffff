package snapshot

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/storage/store"
)

// Reader checks the chunks of a snapshot, or of the changes since a snapshot, and passes on their
// records. The data is complete only when Ended returns true.
type Reader struct {
	next   uint64
	header Header
	totals totals
	ended  bool

	// known returns the payload for the records after one key and up to another, which the receiver already has. It is
	// nil if the receiver has announced no such records. Then chunks must not refer to any.
	known func(after, last []byte) ([]byte, error)
}

// Next returns the number of the next chunk for Read.
func (r *Reader) Next() uint64 { return r.next }

// Header returns the header from the first chunk.
func (r *Reader) Header() Header { return r.header }

// Ended reports whether the last chunk was read.
func (r *Reader) Ended() bool { return r.ended }

// Read checks the next chunk and calls record for each of its records, unless record is nil. Key
// and value are valid during the call. The errors are ErrChunk, ErrNewer and those of record. After
// an error, the Reader cannot be used any more.
func (r *Reader) Read(chunk []byte, record func(key, value []byte) error) error {
	if r.ended {
		return fmt.Errorf("%w: there is data after the end", ErrChunk)
	}
	kind, payload, err := openChunk(chunk, r.next)
	if err != nil {
		return err
	}
	// The chunk only refers to records that an earlier transfer has brought.
	if kind == kindKnown && r.known != nil && r.next > 0 {
		if payload, err = r.resolveReference(payload); err != nil {
			return err
		}
		kind = kindRecords
	}
	switch {
	case (r.next == 0) != (kind == kindHead) || kind < kindHead || kind > kindEnd:
		return fmt.Errorf("%w: chunk %d is of kind %d", ErrChunk, r.next, kind)
	case kind == kindHead:
		if r.header, err = decodeHeader(payload); err == nil && r.header.StoreFormat > store.FormatVersion {
			err = fmt.Errorf("%w: its store has format %d, this program reads %d", ErrNewer, r.header.StoreFormat, store.FormatVersion)
		}
	case kind == kindRecords:
		err = eachRecord(payload, func(key, value []byte) error {
			if err := store.ValidateKey(key); err != nil || store.Split(key) == 0 {
				return fmt.Errorf("%w: the key %x cannot be one of a store", ErrChunk, key)
			}
			r.totals.records++
			r.totals.bytes += uint64(len(key) + len(value))
			if record == nil {
				return nil
			}
			return record(key, value)
		})
	default:
		err = r.end(payload)
	}
	if err != nil {
		return err
	}
	r.totals.chain(payload)
	r.next++
	return nil
}

// resolveReference returns the records for a chunk that only names them, because an earlier transfer has brought them.
// They must have the checksum that the chunk gives.
func (r *Reader) resolveReference(name []byte) ([]byte, error) {
	sum, after, last, err := decodeKnown(name)
	if err != nil {
		return nil, err
	}
	payload, err := r.known(after, last)
	if err != nil {
		return nil, fmt.Errorf("%w: what had arrived before cannot be read: %w", ErrChunk, err)
	}
	if xxhash.Sum64(payload) != sum {
		return nil, fmt.Errorf("%w: what had arrived before, up to the key %x, has changed", ErrChunk, last)
	}
	return payload, nil
}

// end compares the counts and the checksum in the last chunk with those of what has arrived.
func (r *Reader) end(payload []byte) error {
	want, err := decodeEnd(payload)
	if err != nil {
		return err
	}
	if want != r.totals {
		return fmt.Errorf("%w: its end counts %d records, %d bytes, checksum %016x, but the data has %d, %d, %016x", ErrChunk,
			want.records, want.bytes, want.sum, r.totals.records, r.totals.bytes, r.totals.sum)
	}
	r.ended = true
	return nil
}
