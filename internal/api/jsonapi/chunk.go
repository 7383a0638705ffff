package jsonapi

import (
	"context"
	"net/http"
)

// etcd writes a message at once, so HTTP/1.1 carries it as one chunk. etcd3gw and Perl's Net::Etcd rely on that, and
// decode each chunk by itself. grpc-gateway writes small messages so. This file does the same for large ones.

const (
	// MaxChunkBytes is the size of the largest message, as JSON, that is written at once.
	MaxChunkBytes = 16 << 20
	// maxGrowth is at most how many times larger a message is as JSON. Lists of very short keys come closest.
	maxGrowth = 8
)

// ReserveFunc reserves memory for a message of up to most bytes. keep is nil if there is none. When the message is
// built, the caller passes its size to keep, which frees the rest. It calls release when the message is written. A
// client that does not read in time loses its connection.
type ReserveFunc func(ctx context.Context, most int) (keep func(bytes int) (release func()))

// chunkWriter writes one large message. It collects the message and writes it at once if the protocol has chunks, and
// the message is small enough. Otherwise it passes on each write.
type chunkWriter struct {
	http.ResponseWriter
	chunked bool // the client sees where each write ends

	message []byte
	keep    func(bytes int) (release func()) // nil unless the message is being collected
}

func newChunkWriter(w http.ResponseWriter, r *http.Request) *chunkWriter {
	_, webSocket := w.(*messageWriter)
	return &chunkWriter{ResponseWriter: w, chunked: r.ProtoMajor == 1 && r.ProtoMinor >= 1 && !webSocket}
}

// collect begins to collect a message that has size bytes in protobuf encoding, if that is of use and there is memory.
func (c *chunkWriter) collect(ctx context.Context, reserve ReserveFunc, size int) {
	if !c.chunked || size > MaxChunkBytes { // as JSON it is larger still
		return
	}
	if c.keep = reserve(ctx, min(maxGrowth*size, MaxChunkBytes)); c.keep != nil {
		c.message = make([]byte, 0, min(size+size/2, MaxChunkBytes)) // base64 makes four bytes of three
	}
}

// collects reports whether the message is being collected, so that the client has got none of it.
func (c *chunkWriter) collects() bool { return c.keep != nil }

// Write adds p to the message. If that becomes too large, it sends what it has, and passes on all further writes.
func (c *chunkWriter) Write(p []byte) (int, error) {
	if c.collects() && len(c.message)+len(p) <= MaxChunkBytes {
		c.message = append(c.message, p...)
		return len(p), nil
	}
	if err := c.send(); err != nil {
		return 0, err
	}
	return c.ResponseWriter.Write(p)
}

// send writes what has been collected, and frees it.
func (c *chunkWriter) send() error {
	if !c.collects() {
		return nil
	}
	message, release := c.message, c.keep(cap(c.message))
	defer release()
	c.message, c.keep = nil, nil
	_, err := c.ResponseWriter.Write(message)
	return err
}

// discard frees what has been collected and not sent.
func (c *chunkWriter) discard() {
	if c.collects() {
		release := c.keep(0)
		release()
		c.message, c.keep = nil, nil
	}
}
