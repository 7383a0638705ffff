package grpcserver

import (
	"errors"
	"slices"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// fieldDecoder decodes blocks of headers and caches the results.
type fieldDecoder struct {
	decoder    *hpack.Decoder
	fields     []hpack.HeaderField // fields of the current block, without grpc-timeout
	hasTimeout bool                // the block has a grpc-timeout
	timeout    string
	size       uint32            // size of the header list, as HTTP/2 counts it
	maxSize    uint32            // limit for size
	cache      []*requestHeaders // frequent ones first
	open       *headerBlock      // a block whose last frame has not arrived; nil if there is none
}

// headerBlock is a block of headers that arrives in several frames.
type headerBlock struct {
	stream        uint32
	end           bool // END_STREAM is set
	bytes         []byte
	continuations int
}

func (d *fieldDecoder) prepare(maxList uint32) {
	d.maxSize = maxList
	d.decoder = hpack.NewDecoder(4096, d.emit)
	d.decoder.SetMaxStringLength(int(maxList))
}

// emit takes a field from the HPACK decoder. It keeps grpc-timeout apart, since that differs between calls.
func (d *fieldDecoder) emit(f hpack.HeaderField) {
	if d.size += f.Size(); d.size > d.maxSize {
		d.decoder.SetEmitEnabled(false) // decode the rest only to keep the dynamic table up to date
		return
	}
	if f.Name == timeoutField {
		d.hasTimeout, d.timeout = true, f.Value
		return
	}
	d.fields = append(d.fields, f)
}

// decode decodes a complete block into d.fields. An error ends the connection, whose HPACK table is then unusable.
func (d *fieldDecoder) decode(b []byte) error {
	d.fields, d.hasTimeout, d.size = d.fields[:0], false, 0
	d.decoder.SetEmitEnabled(true)
	if _, err := d.decoder.Write(b); err != nil {
		if errors.Is(err, hpack.ErrStringLength) {
			return connectionErrorf(http2.ErrCodeEnhanceYourCalm, "a header of more than %d bytes", d.maxSize)
		}
		return connectionErrorf(http2.ErrCodeCompression, "%v", err)
	}
	if err := d.decoder.Close(); err != nil {
		return connectionErrorf(http2.ErrCodeCompression, "%v", err)
	}
	return nil
}

// requestHeaders returns the parsed form of the header block just decoded. Clients repeat their headers, so results are
// cached; a hit moves one place forward. Plain HTTP requests (httpStream) and large blocks are not cached.
func (d *fieldDecoder) requestHeaders(s *Server) *requestHeaders {
	for i, h := range d.cache {
		if slices.Equal(h.fields, d.fields) { // fast for entries of the dynamic table, whose strings share memory
			if i > 0 {
				d.cache[i], d.cache[i-1] = d.cache[i-1], h
			}
			return h
		}
	}
	h := s.parseHeaders(d.fields)
	if h.httpStream != nil {
		if d.hasTimeout {
			h.httpStream.header.Set(timeoutField, d.timeout)
		}
		return h
	}
	if d.size > maxCachedHeaderBytes {
		return h
	}
	if len(d.cache) < maxCachedHeaders {
		d.cache = append(d.cache, h)
	} else {
		d.cache[len(d.cache)-1] = h
	}
	return h
}
