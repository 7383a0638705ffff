package wire

import (
	"context"
	"encoding/binary"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Begin sends a request without waiting for the answer. When the answer is complete, k.then is
// called. The request is a message after PreludeBytes unused bytes.
func (c *Connection) Begin(method string, k *Call) (stream uint32, err error) {
	k.Response, k.Code, k.Message = k.Response[:0], codes.Unknown, "no status"
	binary.BigEndian.PutUint32(k.Request[1:], uint32(len(k.Request)-PreludeBytes))
	return c.send(context.Background(), method, k)
}

// Push writes the gathered requests.
func (c *Connection) Push() {
	c.mu.Lock()
	c.flush()
}

// Open starts a call with a stream of answers, which t counts. It calls then when the stream ends.
// If more is set, further requests will follow.
func (c *Connection) Open(
	method string, request []byte, more bool, t *FieldCounter, then func(error),
) (stream uint32, err error) {
	k := &Call{Request: append(make([]byte, PreludeBytes), request...), more: more, counter: t}
	k.Then = func(err error) {
		if err == nil && k.Code != codes.OK {
			err = status.Error(k.Code, k.Message)
		}
		then(err)
	}
	return c.Begin(method, k)
}

// SendMessage sends another short request over an open stream.
func (c *Connection) SendMessage(stream uint32, request []byte) {
	message := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request)))
	message = append(message, request...)
	c.mu.Lock()
	c.mu.window -= int64(len(message)) // it may become negative, which makes the next large request wait
	c.mu.out = AppendFrame(c.mu.out, http2.FrameData, 0, stream, message)
	c.flush()
}
