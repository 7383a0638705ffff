package grpctest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"
)

// frameTimeout is how long a client waits for an expected frame.
const frameTimeout = 10 * time.Second

// client speaks HTTP/2 frame by frame and can break the protocol. Only one goroutine may use it,
// which reads with until.
type client struct {
	conn    net.Conn
	framer  *http2.Framer
	block   bytes.Buffer // output of encoder
	encoder *hpack.Encoder
	decoder *hpack.Decoder
	newest  uint32 // last stream opened by begin
	silent  bool   // the server closes connections without a GOAWAY, see Subject.Reference

	// What the server has sent.
	first        http2.Frame // nil before the first frame
	settings     map[http2.SettingID]uint32
	acknowledged int // number of acknowledged settings
	pings        [][8]byte
	pongs        [][8]byte
	credit       map[uint32]int64 // window updates, by stream
	answers      map[uint32]*answer
	farewells    []farewell
	ended        error // why the connection has ended
}

// farewell is a GOAWAY frame.
type farewell struct {
	last uint32
	code http2.ErrCode
	why  string
}

// answer is what has arrived on a stream.
type answer struct {
	blocks [][]hpack.HeaderField // headers, trailers
	data   []byte
	frames int // number of DATA frames
	ended  bool
	reset  *http2.ErrCode
	again  bool // it was reset more than once
}

// reach opens a connection and sends nothing.
func (r *running) reach() *client {
	conn, err := net.Dial("tcp", r.address)
	must(err)
	c := &client{
		conn: conn, framer: http2.NewFramer(conn, conn), silent: r.silent,
		settings: map[http2.SettingID]uint32{}, credit: map[uint32]int64{}, answers: map[uint32]*answer{},
	}
	c.framer.AllowIllegalWrites = true
	c.encoder = hpack.NewEncoder(&c.block)
	c.decoder = hpack.NewDecoder(4096, nil)
	c.framer.ReadMetaHeaders = c.decoder
	c.framer.MaxHeaderListSize = 16 << 20
	c.framer.SetMaxReadFrameSize(16384) // the size that every client must accept; no other was agreed
	return c
}

// connect opens a connection and exchanges settings.
func (r *running) connect(settings ...http2.Setting) *client {
	c := r.reach()
	c.write([]byte(http2.ClientPreface))
	_ = c.framer.WriteSettings(settings...)
	c.until("the settings", func() bool { return c.first != nil && c.acknowledged == 1 })
	return c
}

func (c *client) close() { _ = c.conn.Close() }

// write writes raw bytes. It ignores errors, because until notices a closed connection.
func (c *client) write(b []byte) {
	_ = c.conn.SetWriteDeadline(time.Now().Add(frameTimeout))
	_, _ = c.conn.Write(b)
}

// frame writes a frame of any kind.
func (c *client) frame(kind http2.FrameType, flags http2.Flags, stream uint32, payload []byte) {
	_ = c.conn.SetWriteDeadline(time.Now().Add(frameTimeout))
	_ = c.framer.WriteRawFrame(kind, flags, stream, payload)
}

// encode encodes fields, which are alternating names and values.
func (c *client) encode(fields ...string) []byte {
	c.block.Reset()
	for i := 0; i < len(fields); i += 2 {
		_ = c.encoder.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1]})
	}
	return bytes.Clone(c.block.Bytes())
}

// request returns the fields of a call, followed by further ones.
func request(path string, further ...string) []string {
	return append([]string{":method", "POST", ":scheme", "http", ":path", path, ":authority", "localhost",
		"content-type", "application/grpc", "te", "trailers"}, further...)
}

// begin starts a call on the next stream with exactly these fields.
func (c *client) begin(flags http2.Flags, fields ...string) uint32 {
	if c.newest == 0 {
		c.newest = 1
	} else {
		c.newest += 2
	}
	kind, block := http2.FrameHeaders, c.encode(fields...)
	for ; len(block) > 16384; block = block[16384:] {
		c.frame(kind, flags, c.newest, block[:16384])
		kind, flags = http2.FrameContinuation, 0
	}
	c.frame(kind, flags|http2.FlagHeadersEndHeaders, c.newest, block)
	return c.newest
}

// open starts a call without sending a message.
func (c *client) open(path string, further ...string) uint32 {
	return c.begin(0, request(path, further...)...)
}

// ask makes a call with one message.
func (c *client) ask(path string, m proto.Message, further ...string) uint32 {
	id := c.open(path, further...)
	c.data(id, true, message(m))
	return id
}

// data writes a DATA frame.
func (c *client) data(stream uint32, end bool, data []byte) {
	var flags http2.Flags
	if end {
		flags = http2.FlagDataEndStream
	}
	c.frame(http2.FrameData, flags, stream, data)
}

// message returns an encoded message with its gRPC prefix.
func message(m proto.Message) []byte {
	encoded, err := proto.Marshal(m)
	must(err)
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(encoded))), encoded...)
}

// uint32s encodes numbers as frames contain them.
func uint32s(numbers ...uint32) (b []byte) {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return b
}

// setting encodes a setting as a SETTINGS frame contains it.
func setting(id http2.SettingID, value uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(nil, uint16(id)), value)
}

// until reads frames until done returns true. It fails if that does not happen in time.
func (c *client) until(what string, done func() bool) { c.within(frameTimeout, what, done) }

// within reads and records frames until done returns true. It fails the case if that takes longer than wait, or the
// connection ends first. what names the awaited event in the failure.
func (c *client) within(wait time.Duration, what string, done func() bool) {
	_ = c.conn.SetReadDeadline(time.Now().Add(wait))
	for !done() {
		if c.ended != nil {
			failf("the connection ended (%v, %v) before %s", c.ended, c.farewells, what)
		}
		frame, err := c.framer.ReadFrame()
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			failf("no %s came for %v", what, wait)
		}
		if err != nil {
			if cause := c.framer.ErrorDetail(); cause != nil {
				failf("the server's frame is wrong: %v", cause)
			}
			c.ended = err
			continue
		}
		c.take(frame)
	}
}

// take records a frame. It answers only SETTINGS.
func (c *client) take(frame http2.Frame) {
	if c.first == nil {
		c.first = frame
	}
	id := frame.Header().StreamID
	switch f := frame.(type) {
	case *http2.SettingsFrame:
		if f.IsAck() {
			c.acknowledged++
			return
		}
		_ = f.ForeachSetting(func(s http2.Setting) error { c.settings[s.ID] = s.Val; return nil })
		_ = c.framer.WriteSettingsAck()
	case *http2.PingFrame:
		if f.IsAck() {
			c.pongs = append(c.pongs, f.Data)
		} else {
			c.pings = append(c.pings, f.Data)
		}
	case *http2.WindowUpdateFrame:
		c.credit[id] += int64(f.Increment)
	case *http2.GoAwayFrame:
		c.farewells = append(c.farewells, farewell{f.LastStreamID, f.ErrCode, string(f.DebugData())})
		if tcp, ok := c.conn.(*net.TCPConn); ok && f.ErrCode != http2.ErrCodeNo {
			_ = tcp.CloseWrite() // the server may wait for this before it closes
		}
	case *http2.RSTStreamFrame:
		if a := c.answer(id); a.reset == nil {
			a.reset = &f.ErrCode
		} else {
			a.again = true
		}
	case *http2.DataFrame:
		a := c.answer(id)
		if a.over() || len(a.blocks) != 1 {
			failf("DATA on stream %d in the wrong place", id)
		}
		a.data = append(a.data, f.Data()...)
		a.frames++
		a.ended = f.StreamEnded()
	case *http2.MetaHeadersFrame:
		a := c.answer(id)
		if a.over() {
			failf("HEADERS on stream %d after its end", id)
		}
		a.blocks = append(a.blocks, slices.Clone(f.Fields))
		a.ended = f.StreamEnded()
	}
}

func (c *client) answer(id uint32) *answer {
	a := c.answers[id]
	if a == nil {
		a = &answer{}
		c.answers[id] = a
	}
	return a
}

func (a *answer) over() bool { return a.ended || a.reset != nil }

// field returns the value of a field in any block of the answer, or "-".
func (a *answer) field(name string) string {
	for _, b := range a.blocks {
		for _, f := range b {
			if f.Name == name {
				return f.Value
			}
		}
	}
	return "-"
}

// settle waits until the server has handled all frames sent so far. It uses a ping for that.
func (c *client) settle() {
	number := [8]byte{'s', 'e', 't', 't', 'l', 'e', byte(len(c.pongs) >> 8), byte(len(c.pongs))}
	c.frame(http2.FramePing, 0, 0, number[:])
	c.until("answer to a ping", func() bool { return slices.Contains(c.pongs, number) })
}

// finish waits for the end of a call.
func (c *client) finish(id uint32) *answer {
	c.until("end of a call", func() bool { return c.answer(id).over() })
	return c.answer(id)
}

// succeeds waits for the end of a call, and fails unless its status is OK.
func (c *client) succeeds(id uint32) *answer {
	a := c.finish(id)
	if got := a.field("grpc-status"); !a.ended || got != "0" {
		failf("a call ended with status %s %q, reset %v", got, a.field("grpc-message"), a.reset)
	}
	return a
}

// works fails unless the connection still serves calls.
func (c *client) works() {
	id := c.open(emptyCall)
	c.data(id, true, make([]byte, 5))
	c.succeeds(id)
	if len(c.farewells) > 0 {
		failf("the server says farewell: %v", c.farewells)
	}
}
