// Package wire makes calls of the etcd API, and reads their answers, with far less CPU time than grpc-go.
package wire

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/testkit/launch"
)

// A Connection makes unary calls for many clients over HTTP/2. It only supports what the loads
// need, and uses much less CPU time than grpc-go's client. This is important because the generator
// and the server share the machine. Generated clients can use it like a connection of grpc-go. If
// the response is a *[]byte, it gets the encoded message.
//
// A caller that finds no other writer writes all pending frames, including those of other callers.
// One goroutine reads the answers. On a connection with a single client, the caller reads them
// itself, because passing them between goroutines would take as long as the server's work for a put
// except the sync.
type Connection struct {
	conn net.Conn
	in   incoming
	lone bool // there is at most one call at a time, and its caller reads
	mu   struct {
		sync.Mutex
		room    *sync.Cond // signalled when the window has grown or the connection has failed
		out     []byte     // pending frames
		spare   []byte
		writing bool
		headers *hpack.Encoder
		block   bytes.Buffer // output of headers
		last    uint32       // id of the last stream
		window  int64        // remaining flow-control window for messages to the server
		calls   map[uint32]*Call
		failure error
	}
}

// A Call is a call that waits for its answer.
type Call struct {
	done     chan error // receives a value when the answer is complete
	Request  []byte
	Response []byte // includes the five bytes before a message
	Code     codes.Code
	Message  string

	// If Then is not nil, it is called instead of sending to done. The goroutine that reads the
	// connection calls it, so it must neither block nor use the connection.
	Then func(error)
	// If counter is not nil, it counts the received data, which is not stored.
	counter  *FieldCounter
	more     bool // further requests will follow the first
	Gather   bool // the request is written together with the next one, or by push
	consumed int  // number of bytes received since the last update of the stream's window
}

// finish reports the end of the call.
func (k *Call) finish(err error) {
	if k.Then != nil {
		k.Then(err)
		return
	}
	k.done <- err
}

var calls = sync.Pool{New: func() any { return &Call{done: make(chan error, 1)} }}

const (
	PreludeBytes = 5 // compression flag and length
	HeaderBytes  = 9 // length of a frame header
	FrameBytes   = 16 << 10
	// A message must fit into half of the initial window, because the server may wait that long
	// before it updates the window.
	MaxMessageBytes = 32<<10 - 1
	// ReceiveWindow is larger than any answer, so only streams with a FieldCounter need window updates.
	ReceiveWindow = 1 << 30
)

// A blocking connection uses blocking system calls instead of Go's poller, so the kernel wakes the
// reader directly.
type blocking struct {
	*net.TCPConn
	file *os.File
}

func block(conn *net.TCPConn) (net.Conn, error) {
	file, err := conn.File()
	if err != nil {
		return nil, err
	}
	file.Fd() // makes it blocking
	return blocking{conn, file}, nil
}

func (b blocking) Read(p []byte) (int, error)  { return b.file.Read(p) }
func (b blocking) Write(p []byte) (int, error) { return b.file.Write(p) }

// Close also ends a pending read.
func (b blocking) Close() error { return errors.Join(b.CloseRead(), b.file.Close(), b.TCPConn.Close()) }

// Connect opens a connection to a server. If lone is set, the caller must make only one call at a
// time.
func Connect(v *launch.Member, lone bool) (*Connection, error) {
	conn, err := v.Network.Dial(context.Background(), v.Client)
	if err != nil {
		return nil, err
	}
	if lone {
		if conn, err = block(conn.(*net.TCPConn)); err != nil {
			return nil, err
		}
	}
	if v.TLS != nil {
		config := v.TLS.Client.Clone()
		config.NextProtos = []string{http2.NextProtoTLS}
		conn = tls.Client(conn, config)
	}
	c := &Connection{conn: conn, lone: lone}
	c.in.init(conn)
	c.mu.room = sync.NewCond(&c.mu)
	c.mu.headers = hpack.NewEncoder(&c.mu.block)
	c.mu.window = 64<<10 - 1
	c.mu.calls = make(map[uint32]*Call)
	hello := bytes.NewBufferString(http2.ClientPreface)
	framer := http2.NewFramer(hello, nil)
	// Writes to a buffer do not fail.
	_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: ReceiveWindow})
	_ = framer.WriteWindowUpdate(0, ReceiveWindow)
	if _, err := conn.Write(hello.Bytes()); err != nil {
		conn.Close()
		return nil, err
	}
	if !lone {
		go func() {
			for c.read() == nil {
			}
		}()
	}
	return c, nil
}

// Close closes the connection, which fails its calls.
func (c *Connection) Close() error { return c.conn.Close() }

// NewStream implements grpc.ClientConnInterface. It always fails.
func (c *Connection) NewStream(
	context.Context, *grpc.StreamDesc, string, ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return nil, errors.New("a connection of loads has no streams")
}

// Invoke makes a call. It ignores options.
func (c *Connection) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	k := calls.Get().(*Call)
	k.Request = append(k.Request[:0], make([]byte, PreludeBytes)...)
	k.Response = k.Response[:0]
	k.Code = codes.Unknown
	k.Message = "no status"
	var err error
	if k.Request, err = (proto.MarshalOptions{}).MarshalAppend(k.Request, request.(proto.Message)); err != nil {
		return err
	}
	if len(k.Request) > MaxMessageBytes {
		return fmt.Errorf("a request has %d bytes, more than %d", len(k.Request), MaxMessageBytes)
	}
	binary.BigEndian.PutUint32(k.Request[1:], uint32(len(k.Request)-PreludeBytes))
	id, err := c.send(ctx, method, k)
	if err != nil {
		return err
	}
	if c.lone {
		defer context.AfterFunc(ctx, func() { c.conn.Close() })()
		for len(k.done) == 0 {
			_ = c.read() // a failure is also reported to the call
		}
	}
	select {
	case err = <-k.done:
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
	case <-ctx.Done():
		c.mu.Lock()
		delete(c.mu.calls, id)
		c.mu.out = append(c.mu.out, 0, 0, 4, byte(http2.FrameRSTStream), 0)
		c.mu.out = binary.BigEndian.AppendUint32(c.mu.out, id)
		c.mu.out = binary.BigEndian.AppendUint32(c.mu.out, uint32(http2.ErrCodeCancel))
		c.flush()
		return ctx.Err() // the reader may still use the call, so it is not reused
	}
	defer calls.Put(k)
	if err != nil {
		return err
	}
	if k.Code != codes.OK {
		return status.Error(k.Code, k.Message)
	}
	if len(k.Response) < PreludeBytes || k.Response[0] != 0 ||
		int(binary.BigEndian.Uint32(k.Response[1:])) != len(k.Response)-PreludeBytes {
		return fmt.Errorf("an answer to %s of %d bytes is not one message", method, len(k.Response))
	}
	if raw, ok := response.(*[]byte); ok {
		*raw = append((*raw)[:0], k.Response[PreludeBytes:]...)
		return nil
	}
	return proto.Unmarshal(k.Response[PreludeBytes:], response.(proto.Message))
}

// send assigns a stream to a call and writes its request.
func (c *Connection) send(ctx context.Context, method string, k *Call) (uint32, error) {
	more, _ := metadata.FromOutgoingContext(ctx)
	c.mu.Lock()
	for c.mu.failure == nil && c.mu.window < int64(len(k.Request)) {
		if len(c.mu.out) > 0 && !c.mu.writing {
			c.flush() // the window grows only after these frames have been written
			c.mu.Lock()
			continue
		}
		c.mu.room.Wait()
	}
	if c.mu.failure != nil {
		defer c.mu.Unlock()
		return 0, c.mu.failure
	}
	c.mu.window -= int64(len(k.Request))
	id := c.mu.last + 1
	c.mu.last += 2
	c.mu.calls[id] = k
	c.mu.block.Reset()
	for _, f := range [...]hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"}, {Name: ":path", Value: method}, {Name: ":authority", Value: "127.0.0.1"},
		{Name: "content-type", Value: "application/grpc"}, {Name: "user-agent", Value: "holdfast-bench"}, {Name: "te", Value: "trailers"},
	} {
		_ = c.mu.headers.WriteField(f) // writes to a buffer do not fail
	}
	for name, values := range more {
		for _, value := range values {
			_ = c.mu.headers.WriteField(hpack.HeaderField{Name: name, Value: value})
		}
	}
	c.mu.out = AppendFrame(c.mu.out, http2.FrameHeaders, http2.FlagHeadersEndHeaders, id, c.mu.block.Bytes())
	for rest := k.Request; len(rest) > 0; {
		part := rest[:min(len(rest), FrameBytes)]
		rest = rest[len(part):]
		var flags http2.Flags
		if len(rest) == 0 && !k.more {
			flags = http2.FlagDataEndStream
		}
		c.mu.out = AppendFrame(c.mu.out, http2.FrameData, flags, id, part)
	}
	if k.Gather {
		c.mu.Unlock()
	} else {
		c.flush()
	}
	return id, nil
}

// AppendFrame appends a frame of HTTP/2.
func AppendFrame(b []byte, kind http2.FrameType, flags http2.Flags, stream uint32, content []byte) []byte {
	n := len(content)
	b = append(b, byte(n>>16), byte(n>>8), byte(n), byte(kind), byte(flags))
	b = binary.BigEndian.AppendUint32(b, stream)
	return append(b, content...)
}

// flush writes the pending frames, unless another goroutine is already doing that. c.mu must be
// held, and flush releases it.
func (c *Connection) flush() {
	if c.mu.writing {
		c.mu.Unlock()
		return
	}
	c.mu.writing = true
	for len(c.mu.out) > 0 && c.mu.failure == nil {
		b := c.mu.out
		c.mu.out = c.mu.spare[:0]
		c.mu.Unlock()
		_, err := c.conn.Write(b)
		if err != nil {
			c.fail(err)
		}
		c.mu.Lock()
		c.mu.spare = b
	}
	c.mu.writing = false
	c.mu.Unlock()
}

// fail closes the connection and ends all pending calls.
func (c *Connection) fail(err error) {
	c.conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.failure == nil {
		c.mu.failure = status.Error(codes.Unavailable, "the connection has ended: "+err.Error())
	}
	for id, k := range c.mu.calls {
		delete(c.mu.calls, id)
		k.finish(c.mu.failure)
	}
	c.mu.room.Broadcast()
}

// incoming is the state of the reader.
type incoming struct {
	from     *bufio.Reader
	header   [HeaderBytes]byte
	content  [FrameBytes]byte
	headers  *hpack.Decoder
	stream   uint32 // stream of the last frame
	call     *Call  // call of that stream, or nil if nobody waits for it
	consumed int    // number of bytes received since the last update of the connection's window
}

func (in *incoming) init(conn net.Conn) {
	in.from = bufio.NewReaderSize(conn, 64<<10)
	in.headers = hpack.NewDecoder(4096, func(f hpack.HeaderField) {
		switch {
		case in.call == nil:
		case f.Name == "grpc-status":
			if n, err := strconv.Atoi(f.Value); err == nil {
				in.call.Code = codes.Code(n)
			}
		case f.Name == "grpc-message":
			in.call.Message = f.Value
		}
	})
}

// read reads and handles one frame. An error closes the connection.
func (c *Connection) read() (err error) {
	defer func() {
		if err != nil {
			c.fail(err)
		}
	}()
	in := &c.in
	if _, err := io.ReadFull(in.from, in.header[:]); err != nil {
		return err
	}
	n := int(in.header[0])<<16 | int(in.header[1])<<8 | int(in.header[2])
	if n > FrameBytes {
		return fmt.Errorf("a frame has %d bytes", n)
	}
	kind, flags, id := http2.FrameType(in.header[3]), http2.Flags(in.header[4]), binary.BigEndian.Uint32(in.header[5:])
	if id != 0 && id != in.stream {
		c.mu.Lock()
		in.call, in.stream = c.mu.calls[id], id
		c.mu.Unlock()
	}
	content := in.content[:n]
	if _, err := io.ReadFull(in.from, content); err != nil {
		return err
	}
	var answer []byte
	if kind == http2.FrameData {
		switch k := in.call; {
		case k == nil:
		case k.counter == nil:
			k.Response = append(k.Response, content...)
		default:
			if err := k.counter.take(content); err != nil {
				return err
			}
			answer = OpenWindow(answer, id, &k.consumed, n)
		}
		answer = OpenWindow(answer, 0, &in.consumed, n)
	} else if answer, err = c.take(kind, flags, id, content); err != nil {
		return err
	}
	if len(answer) > 0 {
		c.mu.Lock()
		c.mu.out = append(c.mu.out, answer...)
		c.flush()
	}
	if kind == http2.FrameRSTStream || (kind == http2.FrameData || kind == http2.FrameHeaders) && flags.Has(http2.FlagDataEndStream) {
		c.finish(id)
		in.call, in.stream = nil, 0
	}
	return nil
}

// OpenWindow appends a window update if half of the window has been used. Stream 0 is the
// connection.
func OpenWindow(b []byte, stream uint32, used *int, more int) []byte {
	if *used += more; *used >= ReceiveWindow/2 {
		b = AppendFrame(b, http2.FrameWindowUpdate, 0, stream, binary.BigEndian.AppendUint32(nil, uint32(*used)))
		*used = 0
	}
	return b
}

// finish ends the call of a stream, if there still is one.
func (c *Connection) finish(id uint32) {
	c.mu.Lock()
	k := c.mu.calls[id]
	delete(c.mu.calls, id)
	c.mu.Unlock()
	if k != nil {
		k.finish(nil)
	}
}

// take handles a frame other than DATA, and returns the frames that answer it.
func (c *Connection) take(kind http2.FrameType, flags http2.Flags, id uint32, content []byte) ([]byte, error) {
	switch kind {
	case http2.FrameHeaders:
		if !flags.Has(http2.FlagHeadersEndHeaders) || flags&(http2.FlagHeadersPadded|http2.FlagHeadersPriority) != 0 {
			return nil, errors.New("headers come in a form that no server of ours uses")
		}
		if _, err := c.in.headers.Write(content); err != nil {
			return nil, err
		}
		return nil, c.in.headers.Close()
	case http2.FrameSettings:
		if !flags.Has(http2.FlagSettingsAck) {
			return AppendFrame(nil, http2.FrameSettings, http2.FlagSettingsAck, 0, nil), nil
		}
	case http2.FramePing:
		if !flags.Has(http2.FlagPingAck) {
			return AppendFrame(nil, http2.FramePing, http2.FlagPingAck, 0, content), nil
		}
	case http2.FrameWindowUpdate:
		if id == 0 && len(content) == 4 {
			c.mu.Lock()
			c.mu.window += int64(binary.BigEndian.Uint32(content))
			c.mu.room.Broadcast()
			c.mu.Unlock()
		}
	case http2.FrameGoAway:
		return nil, fmt.Errorf("the server goes away: %q", content)
	case http2.FrameRSTStream:
	default:
		return nil, fmt.Errorf("a frame of kind %v", kind)
	}
	return nil, nil
}
