package jsonapi

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"runtime"
	"time"
	"unicode/utf8"

	"holdfast/internal/api/requestmem"
)

// body is the body of a request with its claim on the memory for requests. The library grpc-gateway gives decoders
// nothing but the body.
type body struct {
	io.ReadCloser
	claim *requestmem.Claim
}

// WriteTo serves io.Copy, with which the library reads a body to its end after the message. The
// message counts meanwhile, so the end has a time to arrive too.
func (b body) WriteTo(w io.Writer) (int64, error) {
	if b.claim != nil && b.claim.OnTimeout != nil {
		defer time.AfterFunc(requestmem.ArrivalTimeout, b.claim.OnTimeout).Stop()
	}
	return io.Copy(w, b.ReadCloser)
}

// textFactor is how often the bytes of a message count: in the decoder's buffer while it grows, and
// later in the decoded message and its protobuf encoding.
const textFactor = 2

// maxKeptBufferBytes is the size of a message after which a decoder gives up its buffer.
const maxKeptBufferBytes = 64 << 10

// Decoder reads the JSON messages of a client. It limits the size of each, and counts it against the
// memory for requests: its text while it arrives, and its objects before they are made. It skips a
// byte-order mark before the first message, because some editors and shells write one.
type Decoder struct {
	maxBytes  int64
	unmarshal func([]byte, any) error
	source    claimReader
	json      *json.Decoder
}

// NewDecoder returns a decoder of messages of at most most bytes. A message counts until the next
// call of Decode, or until the caller closes claim.
func NewDecoder(r io.Reader, most int64, claim *requestmem.Claim, unmarshal func([]byte, any) error) *Decoder {
	text := &bomStripper{r: bufio.NewReaderSize(r, utf8.UTFMax)}
	d := &Decoder{maxBytes: most, unmarshal: unmarshal, source: claimReader{r: text, claim: claim, factor: textFactor, parsed: true}}
	d.json = json.NewDecoder(&d.source)
	return d
}

// Decode decodes the next message into v.
func (d *Decoder) Decode(v any) error {
	d.source.claim.Reset()
	d.source.left = d.maxBytes
	defer d.source.endMessage()
	err := d.json.Decode(&rawMessage{d, v})
	if err == nil && d.maxBytes-d.source.left > maxKeptBufferBytes {
		// The decoder would keep the memory of its largest message for the rest of the stream.
		rest, _ := io.ReadAll(d.json.Buffered()) // reads memory, which does not fail
		d.source.r = io.MultiReader(bytes.NewReader(rest), d.source.r)
		d.json = json.NewDecoder(&d.source)
	}
	return err
}

// rawMessage receives the text of a complete message.
type rawMessage struct {
	d    *Decoder
	into any
}

// UnmarshalJSON decodes the message if there is memory for it.
func (w *rawMessage) UnmarshalJSON(text []byte) error {
	if err := w.d.source.claim.Grow(requestmem.JSONBytes(text)); err != nil {
		return err
	}
	return w.d.unmarshal(text, w.into)
}

// claimReader reads up to left bytes from r, and adds each factor times to a claim.
type claimReader struct {
	r      io.Reader
	left   int64
	claim  *requestmem.Claim
	factor int64
	parsed bool // the caller parses what it reads, so a large message needs one of the parseSlots

	read    int64       // of the current message
	timeout *time.Timer // runs while a message of more than requestmem.TinyBytes arrives
	hasSlot bool
}

// parseSlots leaves half of the processors to other requests while large messages are parsed. A
// decoder holds a slot between its reads, and never while it waits for its client.
var parseSlots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

func (c *claimReader) releaseSlot() {
	if c.hasSlot {
		c.hasSlot = false
		<-parseSlots
	}
}

// endMessage must be called when a message is complete or has failed.
func (c *claimReader) endMessage() {
	c.releaseSlot()
	if c.timeout != nil {
		c.timeout.Stop()
	}
	c.read, c.timeout = 0, nil
}

// Read counts what it reads against the memory for requests, and fails if there is no room. A message that is not tiny
// must arrive within a timeout. After a read of a large message it takes one of parseSlots, which limits how many are
// parsed at a time, until the next read.
func (c *claimReader) Read(p []byte) (int, error) {
	if c.left <= 0 {
		return 0, requestmem.ErrTooLarge
	}
	c.releaseSlot()
	if c.timeout == nil && c.read > requestmem.TinyBytes && c.claim != nil && c.claim.OnTimeout != nil {
		c.timeout = time.AfterFunc(requestmem.ArrivalTimeout, c.claim.OnTimeout)
	}
	n, err := c.r.Read(p[:min(int64(len(p)), c.left)])
	c.left -= int64(n)
	if refused := c.claim.Grow(c.factor * int64(n)); refused != nil {
		return 0, refused
	}
	if c.read += int64(n); c.parsed && c.read > maxKeptBufferBytes {
		parseSlots <- struct{}{}
		c.hasSlot = true
	}
	return n, err
}
