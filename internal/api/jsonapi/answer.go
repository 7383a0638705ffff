package jsonapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// answer receives a response from Config.Conn. A small one is decoded into Message. A large one
// stays encoded, if the connection supports that.
type answer struct {
	proto.Message
	size int
	body io.ReadCloser // nil if Message has the response
}

func newAnswer(of protoreflect.MessageDescriptor) *answer { return &answer{Message: newMessage(of)} }

// TakeLarge is called by the server's local connection. The response counts against the server's
// limits until body is closed.
func (a *answer) TakeLarge(size int, body io.ReadCloser) { a.size, a.body = size, body }

// writeLarge writes a large response as JSON between two texts, and closes its body. After an error it has written
// nothing. An error that comes after the first byte can no longer be reported by a status. So writeLarge then aborts
// the HTTP response, which no client takes for complete.
func (g *Gateway) writeLarge(
	ctx context.Context, a *answer, out runtime.Marshaler, w *chunkWriter, before, after string,
) error {
	closeBody := sync.OnceValue(a.body.Close)
	defer closeBody()
	defer w.discard()
	w.collect(ctx, g.config.ReserveChunk, a.size)
	w.Header().Set("Content-Type", out.ContentType(a.Message))
	_, _ = io.WriteString(w, before) // later writes fail too
	err := transcode(w, a.body, a.ProtoReflect().Descriptor(), a.size, out.Marshal)
	_ = closeBody() // a slow client then holds only the JSON
	if err != nil && w.collects() {
		return err
	}
	if err == nil {
		_, err = io.WriteString(w, after)
	}
	if err != nil || w.send() != nil {
		panic(http.ErrAbortHandler)
	}
	return nil
}

// forwardStream writes the responses of a stream as JSON, one on each line. receive reads the next one. grpc-gateway
// writes the small ones; a large one arrives encoded and is converted here.
func (g *Gateway) forwardStream(ctx context.Context, out runtime.Marshaler, w http.ResponseWriter, r *http.Request,
	of protoreflect.MessageDescriptor, receive func(any) error) {
	lines := &streamWriter{ResponseWriter: w}
	runtime.ForwardResponseStream(ctx, g.mux, lineMarshaler{out}, lines, r, func() (proto.Message, error) {
		for {
			a := newAnswer(of)
			err := receive(a)
			if err == nil && a.body != nil {
				err = g.writeLarge(ctx, a, out, newChunkWriter(w, r), `{"result":`, "}\n")
			}
			if err != nil && !errors.Is(err, io.EOF) {
				prepareError(w, r, err)
			}
			if err != nil || a.body == nil {
				return a.Message, err
			}
			lines.written = true
			_ = http.NewResponseController(w).Flush() // the next write fails too
		}
	})
}

// lineMarshaler makes a message and its line break one write, and so one chunk of HTTP/1.1. etcd3gw decodes each chunk
// by itself, and its watch goes silent after one that has only the line break.
type lineMarshaler struct{ runtime.Marshaler }

// Marshal returns v as a line.
func (m lineMarshaler) Marshal(v any) ([]byte, error) {
	b, err := m.Marshaler.Marshal(v)
	return append(b, '\n'), err
}

// Delimiter is what the library writes after each message.
func (lineMarshaler) Delimiter() []byte { return nil }

// streamWriter ignores the library's WriteHeader after a large message has begun the response.
type streamWriter struct {
	http.ResponseWriter
	written bool
}

// WriteHeader sets the status unless it has been sent.
func (b *streamWriter) WriteHeader(status int) {
	if !b.written {
		b.ResponseWriter.WriteHeader(status)
	}
}

// Unwrap is for http.ResponseController.
func (b *streamWriter) Unwrap() http.ResponseWriter { return b.ResponseWriter }
