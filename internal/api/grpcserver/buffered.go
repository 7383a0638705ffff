package grpcserver

import (
	"errors"
	"io"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Claim is a connection's share of the memory for the requests of all connections. It is called concurrently.
type Claim interface {
	// Check returns an error if there is no room for n more bytes of a request of whole bytes.
	Check(n, whole int64) error
	// Add counts n more bytes, or fewer if n is negative.
	Add(n int64)
	// Close gives all bytes back when the connection has ended.
	Close()
}

// bufferedBytes counts the bytes of a connection's requests that no handler has taken.
type bufferedBytes struct {
	bytes atomic.Int64
	claim Claim // nil without Options.Claim
}

// Load returns the count.
func (h *bufferedBytes) Load() int64 { return h.bytes.Load() }

// Add changes the count.
func (h *bufferedBytes) Add(n int64) {
	if n == 0 {
		return
	}
	h.bytes.Add(n)
	if h.claim != nil {
		h.claim.Add(n)
	}
}

var errTooManyBuffered = status.Errorf(codes.ResourceExhausted, "too many bytes of unfinished requests on this connection; the limit is %d", int64(maxBufferedBytes))

// check returns a gRPC status if n more bytes of a request would exceed the limit for unfinished requests of the
// connection or of the server. whole is the size of the entire request.
func (h *bufferedBytes) check(n, whole int) error {
	if h.Load()+int64(n) > maxBufferedBytes {
		return errTooManyBuffered
	}
	if h.claim == nil {
		return nil
	}
	if err := h.claim.Check(int64(n), int64(whole)); err != nil {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	return nil
}

// readAll reads a decompressed message to its end, and counts the growing buffer against the limits for unfinished
// requests. refused is a gRPC status if those are exceeded, and err the error of r.
func (h *bufferedBytes) readAll(r io.Reader) (whole []byte, refused, err error) {
	defer func() { h.Add(-int64(cap(whole))) }()
	for {
		if len(whole) == cap(whole) {
			more := max(512, len(whole)/2)
			if refused = h.check(more, len(whole)+more); refused != nil {
				return whole, refused, nil
			}
			h.Add(int64(more))
			whole = append(make([]byte, 0, len(whole)+more), whole...)
		}
		n, err := r.Read(whole[len(whole):cap(whole)])
		if whole = whole[:len(whole)+n]; errors.Is(err, io.EOF) {
			return whole, nil, nil
		} else if err != nil {
			return whole, nil, err
		}
	}
}
