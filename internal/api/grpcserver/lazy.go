package grpcserver

import (
	"context"
	"io"
	"math"
	"sync"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// Lazy is a response that may be encoded while it is sent. An ordinary handler may return or send
// one with a body if SendsLazily is true for its call.
type Lazy interface {
	// Lazy returns the length of the message and its bytes. The server reads them as the client's
	// window opens, and then closes body. If reading fails, it resets the stream. A nil body means
	// that the codec encodes the message as usual.
	Lazy() (length int, body io.ReadCloser)
}

// MaxMessageBytes is the size of the largest message that is sent, as in etcd.
const MaxMessageBytes = math.MaxInt32

// TooLarge returns the error of grpc-go for a response above MaxMessageBytes.
func TooLarge(length int) error {
	return status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d vs. %d)", length, MaxMessageBytes)
}

// callKey is the key under which the context of a call or plain HTTP request has its Call.
type callKey struct{}

// callOf returns the call that ctx belongs to, or nil if this package does not serve it.
func callOf(ctx context.Context) *Call {
	c, _ := ctx.Value(callKey{}).(*Call)
	return c
}

// SendsLazily reports whether the call of ctx can send the body of a Lazy. A compressed message
// cannot be sent so, because its length must be known first.
func SendsLazily(ctx context.Context) bool {
	c := callOf(ctx)
	return c != nil && c.headers.httpStream == nil && c.headers.compressor == nil
}

// Reset ends the call of ctx because its client does not read, and drops its queued data. It
// returns false if this package does not serve that call. gRPC clients report ResourceExhausted.
func Reset(ctx context.Context) bool { return resetWith(ctx, http2.ErrCodeEnhanceYourCalm) }

// RefuseStream ends the call of ctx as unprocessed, if this package serves it. The handler must not have acted on the
// call: gRPC clients repeat it once by themselves, and then report Unavailable.
func RefuseStream(ctx context.Context) { resetWith(ctx, http2.ErrCodeRefusedStream) }

func resetWith(ctx context.Context, code http2.ErrCode) bool {
	c := callOf(ctx)
	if c == nil {
		return false
	}
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.conn.resetCall(c, code)
	return true
}

// resetCall resets the stream of a call whose answer cannot be completed. The caller holds mu.
func (c *connection) resetCall(call *Call, code http2.ErrCode) {
	if call.closed {
		return
	}
	b := c.output()
	b.bytes = appendReset(b.bytes, call.id, code)
	c.closeCall(call)
	c.signal()
}

// resetCode returns the code that is closest to the status of a call that ends within a message.
func resetCode(call *Call, last *status.Status) http2.ErrCode {
	switch {
	case call.lifetime.ended():
		return http2.ErrCodeCancel
	case last.Code() == codes.DeadlineExceeded:
		return http2.ErrCodeEnhanceYourCalm
	}
	return http2.ErrCodeInternal
}

// piecePool is a pool of buffers of one size. It implements mem.BufferPool.
type piecePool struct {
	size int
	pool sync.Pool
}

var smallPieces, largePieces = &piecePool{size: maxQueuedBytes}, &piecePool{size: batchBytes}

// Get returns a buffer of this length, which is at most the size of the pool.
func (p *piecePool) Get(length int) *[]byte {
	b, _ := p.pool.Get().(*[]byte)
	if b == nil {
		b = new(make([]byte, p.size))
	}
	*b = (*b)[:length]
	return b
}

// Put returns a buffer to the pool.
func (p *piecePool) Put(b *[]byte) { p.pool.Put(b) }

// sendLazily sends a message in pieces. It reads the next piece only when the queue of the call is
// almost empty, and returns when the last piece is queued.
func (c *Call) sendLazily(v any, length int, body io.ReadCloser) error {
	defer body.Close()
	if length > MaxMessageBytes {
		return TooLarge(length)
	}
	conn, drained := c.conn, make(chan struct{}, 1)
	conn.mu.Lock()
	first, header := !c.out.began, c.out.header
	c.out.drained = drained
	conn.mu.lazy++
	conn.mu.Unlock()
	defer func() {
		conn.mu.Lock()
		defer conn.mu.Unlock()
		c.out.drained = nil
		conn.mu.lazy--
	}()
	for left := length; ; {
		pool, err := c.awaitRoom(drained)
		if err != nil {
			return err
		}
		piece := pool.Get(min(left, pool.size))
		if _, err := io.ReadFull(body, *piece); err != nil {
			pool.Put(piece)
			return err
		}
		p := part{*piece, mem.NewBuffer(piece, pool)}
		conn.mu.Lock()
		if c.closed || c.lifetime.state.Load() != alive {
			conn.mu.Unlock()
			p.free()
			return c.contextStatus()
		}
		if left == length {
			conn.queuePart(c, part{data: appendPrefix(nil, 0, length)})
		}
		left -= len(p.data)
		c.out.partial = left > 0
		conn.queuePart(c, p)
		conn.signal()
		conn.mu.Unlock()
		if left == 0 {
			break
		}
	}
	if first {
		conn.server.observers.headers(c, header)
	}
	conn.server.observers.sent(c, v, length, length)
	return nil
}

// awaitRoom waits until the send queue of c has room for the next piece of a large response, and returns the buffer
// pool for that piece. Large pieces cost less processor time, but are used only if flow control lets them leave soon
// and few such responses share the connection.
func (c *Call) awaitRoom(drained <-chan struct{}) (*piecePool, error) {
	conn := c.conn
	for {
		conn.mu.Lock()
		queued, window, lazy := c.out.bytes, min(c.out.window, conn.mu.window), conn.mu.lazy
		conn.mu.Unlock()
		switch {
		case c.lifetime.ended():
			return nil, c.contextStatus()
		case queued < maxQueuedBytes && window-int64(queued) > maxQueuedBytes && lazy <= maxLargePieces:
			return largePieces, nil
		case queued < maxQueuedBytes:
			return smallPieces, nil
		}
		select {
		case <-drained:
		case <-(*callContext)(c).Done():
		}
	}
}

// contextStatus returns the status of a call that was cancelled or has timed out.
func (c *Call) contextStatus() error { return status.FromContextError((*callContext)(c).Err()).Err() }
