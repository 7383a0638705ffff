package store

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// maxFilterBytes limits the Bloom filter of a table, to that of about 420,000 keys. A filter is one block. If it does
// not fit into a shard of the block cache, Pebble reads all of it for each lookup.
const maxFilterBytes = 512 << 10

// matchAll is a Bloom filter that rules out no key: one line of 64 bytes with all bits set, one probe, and the number
// of lines.
var matchAll = append(bytes.Repeat([]byte{0xff}, 64), 1, 1, 0, 0, 0)

// filterPolicy writes Pebble's Bloom filters, and matchAll in the place of one that is too large. It has their name
// and format, so every release reads its tables.
var filterPolicy pebble.FilterPolicy = limitedFilters{bloom.FilterPolicy(10)}

type limitedFilters struct{ pebble.FilterPolicy }

func (p limitedFilters) NewWriter(t pebble.FilterType) pebble.FilterWriter {
	return limitedFilterWriter{p.FilterPolicy.NewWriter(t)}
}

type limitedFilterWriter struct{ pebble.FilterWriter }

func (w limitedFilterWriter) Finish(b []byte) []byte {
	if whole := w.FilterWriter.Finish(b); len(whole)-len(b) <= maxFilterBytes {
		return whole
	}
	return append(b, matchAll...)
}
