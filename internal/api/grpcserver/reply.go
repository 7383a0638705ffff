package grpcserver

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// headerEncoder encodes the headers of answers with HPACK (RFC 7541). It adds the two fields of nearly
// every answer, content-type and grpc-status, to the client's dynamic table, so that each takes one
// byte later. Other fields are rare and are not added. The lock of the connection guards it,
// because the client must receive blocks in the order in which they were encoded.
type headerEncoder struct {
	indexedFields int    // number of the two fields that are in the table
	first         string // the content type in the table
	noIndexing    bool   // the client's table is too small for the two fields
	resize        bool   // the next block must announce the new size of the table
	size          uint32 // of the table
	maxListSize   uint32 // largest header list that the client accepts; 0 if there is no limit
	sentSincePing bool   // headers or data were sent since the client's last ping
}

// The space that the two fields take in the table (section 4.1).
const (
	indexedFieldsBytes    = len("content-type") + maxIndexedContentType + 32 + len("grpc-status") + len("0") + 32
	maxIndexedContentType = 32 // a longer content type is not added to the table
	defaultTable          = 4096
)

// Representations from section 6, and the entries of the static table in appendix A that are used.
const (
	indexed        = 0x80
	withIndexing   = 0x40
	tableSize      = 0x20
	status200      = indexed | 8
	dynamicEntries = 62 // index of the newest entry of the dynamic table
	nameOfStatus   = 8
	nameOfContent  = 31
)

// limit applies a new limit of the client for the size of the table.
func (e *headerEncoder) limit(size uint32) {
	if size >= e.size {
		return // a larger table has no use
	}
	e.size, e.resize = size, true
	e.noIndexing = e.noIndexing || size < uint32(indexedFieldsBytes)
}

// begin begins a HEADERS frame, which sealHeaders completes. end ends the stream. The block announces a new size of the
// table if there is one.
func (e *headerEncoder) begin(b []byte, stream uint32, end bool) []byte {
	flags := http2.FlagHeadersEndHeaders
	if end {
		flags |= http2.FlagHeadersEndStream
	}
	b = appendFrameHeader(b, 0, http2.FrameHeaders, flags, stream)
	e.sentSincePing = true
	if e.resize {
		e.resize = false
		b = appendInteger(b, tableSize, 5, uint64(e.size))
	}
	return b
}

// appendInteger appends an HPACK integer (RFC 7541, section 5.1) that begins in the low bits of a byte. bits is their
// number, and first holds the other bits of that byte.
func appendInteger(b []byte, first byte, bits int, n uint64) []byte {
	prefixMax := uint64(1)<<bits - 1
	if n < prefixMax {
		return append(b, first|byte(n))
	}
	b = append(b, first|byte(prefixMax))
	return binary.AppendUvarint(b, n-prefixMax)
}

func appendString(b []byte, s string) []byte {
	return append(appendInteger(b, 0, 7, uint64(len(s))), s...)
}

// appendField appends a field without adding it to the table.
func appendField(b []byte, name, value string) []byte {
	return appendString(appendString(append(b, 0), name), value)
}

// appendHTTPStatus appends the field :status.
func appendHTTPStatus(b []byte, status int) []byte {
	if status == http.StatusOK {
		return append(b, status200)
	}
	return appendString(appendInteger(b, 0, 4, nameOfStatus), strconv.Itoa(status))
}

// appendContentType appends the content type. The first one enters the dynamic table, and is later sent as its index.
func (e *headerEncoder) appendContentType(b []byte, content string) []byte {
	switch {
	case e.indexedFields == 0 && !e.noIndexing && len(content) <= maxIndexedContentType:
		e.indexedFields, e.first = 1, content
		return appendString(appendInteger(b, withIndexing, 6, nameOfContent), content)
	case e.noIndexing || e.first != content:
		return appendString(appendInteger(b, 0, 4, nameOfContent), content)
	}
	return append(b, byte(indexed|(dynamicEntries+e.indexedFields-1)))
}

// appendOK appends the field grpc-status: 0 in HPACK. It enters the dynamic table as the second entry, after the
// content type (indexedFields counts them), and is later sent as its index.
func (e *headerEncoder) appendOK(b []byte) []byte {
	switch {
	case e.noIndexing || e.indexedFields == 0:
		return appendField(b, "grpc-status", "0")
	case e.indexedFields == 1:
		e.indexedFields = 2
		return appendString(appendString(append(b, withIndexing), "grpc-status"), "0")
	}
	return append(b, indexed|dynamicEntries)
}

// appendHeaders appends the headers of an answer, unless they have been sent. The caller holds mu.
func (c *connection) appendHeaders(b *batch, call *Call) {
	if call.out.began {
		return
	}
	call.out.began = true
	e, from := &c.mu.headers, len(b.bytes)
	b.bytes = append(e.begin(b.bytes, call.id, false), status200)
	b.bytes = e.appendContentType(b.bytes, call.headers.content)
	if call.headers.compressor != nil {
		b.bytes = appendField(b.bytes, "grpc-encoding", call.headers.encoding)
	}
	if len(call.out.header) > 0 {
		b.bytes = appendMetadata(b.bytes, call.out.header)
	}
	b.bytes = sealHeaders(b.bytes, from)
}

// appendTrailers appends the end of an answer. If the headers have not been sent, it sends them in
// the same block. The caller holds mu.
//
// There is an exception for calls that came through a proxy. A proxy written in Go may turn an answer with a single
// block into headers and an empty body, because it flushes the headers in a race with the end. The client would miss
// the status. So such calls get separate headers and trailers. Other calls do not, because clients retry a refused call
// only if the refusal is a single block.
func (c *connection) appendTrailers(b *batch, call *Call, last *status.Status) {
	if !call.out.began && (len(call.out.header) > 0 || call.headers.forwarded && call.headers.httpStatus == 0) {
		c.appendHeaders(b, call)
	}
	e, from := &c.mu.headers, len(b.bytes)
	b.bytes = e.begin(b.bytes, call.id, true)
	if !call.out.began {
		b.bytes = appendHTTPStatus(b.bytes, cmp.Or(call.headers.httpStatus, http.StatusOK))
		b.bytes = e.appendContentType(b.bytes, call.headers.content)
	}
	if last.Code() == codes.OK {
		b.bytes = e.appendOK(b.bytes)
	} else {
		b.bytes = e.appendStatus(b.bytes, last)
	}
	if len(call.out.trailer) > 0 {
		b.bytes = appendMetadata(b.bytes, call.out.trailer)
	}
	b.bytes = sealHeaders(b.bytes, from)
}

// sealHeaders completes the HEADERS frame that begins at from. If the block is too large for one
// frame, the rest goes into CONTINUATION frames.
func sealHeaders(b []byte, from int) []byte {
	block := b[from+frameHeaderBytes:]
	if len(block) <= maxFrameBytes {
		sealFrame(b, from)
		return b
	}
	rest := append([]byte(nil), block[maxFrameBytes:]...)
	stream := binary.BigEndian.Uint32(b[from+5:])
	b = b[:from+frameHeaderBytes+maxFrameBytes]
	sealFrame(b, from)
	b[from+4] &^= byte(http2.FlagHeadersEndHeaders)
	for len(rest) > 0 {
		n := min(len(rest), maxFrameBytes)
		var flags http2.Flags
		if n == len(rest) {
			flags = http2.FlagContinuationEndHeaders
		}
		b = append(appendFrameHeader(b, n, http2.FrameContinuation, flags, stream), rest[:n]...)
		rest = rest[n:]
	}
	return b
}

var statusOK = status.New(codes.OK, "")

// statusOf returns the status for the error of a handler.
func statusOf(err error) *status.Status {
	if s, ok := status.FromError(err); ok {
		return s
	}
	return status.FromContextError(err)
}

// appendStatus appends an error status. If the client does not accept headers of that size, the
// message is shortened and the details are omitted.
func (e *headerEncoder) appendStatus(b []byte, s *status.Status) []byte {
	const others = 512 // space for the other fields of an answer
	left := math.MaxInt
	if e.maxListSize > 0 {
		left = max(0, int(e.maxListSize)-others)
	}
	b = appendField(b, "grpc-status", strconv.Itoa(int(s.Code())))
	message := escaped(s.Message(), left)
	b = appendField(b, "grpc-message", message)
	if p := s.Proto(); len(p.GetDetails()) > 0 {
		if details, err := proto.Marshal(p); err == nil && base64.RawStdEncoding.EncodedLen(len(details)) <= left-len(message) {
			b = appendField(b, "grpc-status-details-bin", base64.RawStdEncoding.EncodeToString(details))
		}
	}
	return b
}

// escaped encodes a message for the header grpc-message. Characters other than printable ASCII are
// percent-encoded. Invalid UTF-8 is replaced by the replacement character. The result has at most
// maxBytes bytes and ends with a whole character.
func escaped(s string, maxBytes int) string {
	var b []byte
	for _, r := range strings.ToValidUTF8(s, string(utf8.RuneError)) {
		before := len(b)
		if ' ' <= r && r <= '~' && r != '%' {
			b = append(b, byte(r))
		} else {
			for _, c := range []byte(string(r)) {
				b = fmt.Appendf(b, "%%%02X", c)
			}
		}
		if len(b) > maxBytes {
			return string(b[:before])
		}
	}
	return string(b)
}

// appendMetadata appends the metadata that a handler has set.
func appendMetadata(b []byte, md metadata.MD) []byte {
	for name, values := range md {
		if strings.HasPrefix(name, ":") || isReserved(name) {
			continue
		}
		for _, v := range values {
			if strings.HasSuffix(name, binarySuffix) {
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			b = appendField(b, name, v)
		}
	}
	return b
}

// isReserved reports whether a header is reserved for gRPC.
func isReserved(name string) bool {
	switch name {
	case "content-type", "user-agent", "te", "grpc-message-type", "grpc-encoding", "grpc-message", "grpc-status", "grpc-timeout",
		"grpc-status-details-bin":
		return true
	}
	return false
}
