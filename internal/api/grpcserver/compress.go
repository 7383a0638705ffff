package grpcserver

import (
	"bytes"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip" // the one compression that clients may use
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// decompress returns a message without the client's compression.
func (c *Call) decompress(data []byte, compressed bool) ([]byte, error) {
	if !compressed {
		return data, nil
	}
	if c.headers.compressor == nil {
		return nil, status.Error(codes.Internal, "grpc: compressed flag set with identity or empty encoding")
	}
	r, err := c.headers.compressor.Decompress(bytes.NewReader(data))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the message: %v", err)
	}
	maxBytes := c.conn.server.o.MaxReceiveBytes
	whole, refused, err := c.conn.buffered.readAll(io.LimitReader(r, int64(maxBytes)+1))
	if refused != nil {
		return nil, refused
	}
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to read decompressed data: %v", err)
	}
	if len(whole) > maxBytes {
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: received message after decompression larger than max %d", maxBytes)
	}
	return whole, nil
}

// compress compresses a message and takes over its buffers. They are freed only when the result is
// freed. So the limits of their owner also hold for compressed answers.
func compress(with encoding.Compressor, data mem.BufferSlice) (mem.BufferSlice, error) {
	defer data.Free()
	var out bytes.Buffer
	w, err := with.Compress(&out)
	if err != nil {
		return nil, err
	}
	for _, piece := range data {
		if _, err := w.Write(piece.ReadOnlyData()); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	whole := out.Bytes()
	if _, unowned := data[len(data)-1].(mem.SliceBuffer); unowned || mem.IsBelowBufferPoolingThreshold(cap(whole)) {
		return mem.BufferSlice{mem.SliceBuffer(whole)}, nil
	}
	data.Ref()
	return mem.BufferSlice{mem.NewBuffer(&whole, uncompressedOwner(data))}, nil
}

// uncompressedOwner is the pool of a compressed message. It frees the message that was compressed.
type uncompressedOwner mem.BufferSlice

func (o uncompressedOwner) Get(length int) *[]byte { return new(make([]byte, length)) }
func (o uncompressedOwner) Put(*[]byte)            { mem.BufferSlice(o).Free() }
