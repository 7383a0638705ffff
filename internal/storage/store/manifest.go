package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/codec"
)

// The manifest is a log of records that say which tables make up the store. It consists of blocks.
// A record is split into chunks, so that no chunk crosses the end of a block:
//
//	crc32c, rotated and shifted u32 | length u16 | part of a record u8 | payload      (little endian)
const (
	manifestBlock  = 32 << 10
	manifestHeader = 7
)

// These are the parts of a record that a chunk can be.
const (
	noChunk = iota
	wholeRecord
	firstOfRecord
	middleOfRecord
	lastOfRecord
)

// firstManifest is the name of the first manifest of a new store. Every open for writing starts another one.
const firstManifest = "MANIFEST-000001"

// checkManifest refuses a manifest that has lost durable records. Pebble takes the first damaged record for the torn
// end after a power cut. It returns to the tables that the records before it name, and removes all others. If only the
// first record is left, the last sequence number is missing as well. Pebble then gives new writes lower numbers than
// old ones, so that old values reappear.
//
// Each record is synced before the next one is written, and the first two are synced before a manifest replaces
// another. So a damaged record with an intact one behind it is real damage. So is a manifest with fewer than two
// records, except the first one of a new store. What remains possible is a damaged last record. The store is then in
// the state before that record, and the log either continues from there or refuses the store (I6 in ARCHITECTURE.md).
func checkManifest(fs vfs.FS, name string) error {
	f, err := fs.Open(name, vfs.SequentialReadsOption)
	if err != nil {
		return fmt.Errorf("open the manifest: %w", err)
	}
	defer f.Close() // it was only read
	damaged := func(offset int64) error {
		return &Corruption{File: name, Offset: offset, Err: errors.New("a synced record of the manifest is damaged")}
	}
	block := make([]byte, manifestBlock)
	records, firstDamage, intactAfterDamage := 0, int64(-1), false
	for start := int64(0); ; start += manifestBlock {
		n, err := io.ReadFull(f, block)
		at := 0
		for at+manifestHeader <= n {
			part, size := manifestChunk(block[at:n])
			switch {
			case part == noChunk:
				if firstDamage < 0 {
					firstDamage = start + int64(at)
				}
				intactAfterDamage = false // the apparent record was part of a damaged one, such as a client's key
				at++                      // the damage may be in its length, so the next chunk can begin at any byte
				continue
			case firstDamage >= 0 && (part == wholeRecord || part == firstOfRecord):
				intactAfterDamage = true
			case firstDamage < 0 && (part == wholeRecord || part == lastOfRecord):
				records++
			}
			at += size
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			intactAfterDamage = intactAfterDamage && at == n // the rest is too short for a chunk, and more was to come
			break
		}
		if err != nil {
			return fmt.Errorf("read the manifest %s: %w", name, err)
		}
	}
	if intactAfterDamage {
		return damaged(firstDamage)
	}
	if records == 0 || records == 1 && fs.PathBase(name) != firstManifest {
		return damaged(max(firstDamage, 0))
	}
	return nil
}

// manifestChunk checks the chunk of Pebble's manifest that b begins with: checksum (4) | length (2) | part (1) |
// payload. It returns which part of a record that is, and its size with the header, or noChunk if it is not intact.
func manifestChunk(b []byte) (part byte, size int) {
	part, size = b[6], manifestHeader+int(binary.LittleEndian.Uint16(b[4:]))
	if part == noChunk || part > lastOfRecord || size > len(b) {
		return noChunk, 0
	}
	if binary.LittleEndian.Uint32(b) != pebbleSum(b[6:size]) {
		return noChunk, 0
	}
	return part, size
}

// pebbleSum returns Pebble's checksum of b.
func pebbleSum(b []byte) uint32 {
	sum := codec.Checksum(b)
	return (sum>>15 | sum<<17) + 0xa282ead8
}
