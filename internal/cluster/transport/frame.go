package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"time"

	"holdfast/internal/lib/codec"
)

// The kinds of frames. The side that opened a connection sends messages, probes, requests and offers.
const (
	frameMessages    = 0x01 // a sequence of messages
	frameProbe       = 0x02 // a number, which the answer repeats; it checks that the connection is alive
	frameProbeAnswer = 0x03 // the number of the probe, and the wall clock of the answering side in nanoseconds since 1970
	frameRequest     = 0x04
	frameCancel      = 0x05
	frameAnswer      = 0x06
	frameOffer       = 0x07 // offers a snapshot
	frameNext        = 0x08 // the chunk that the receiver wants
	frameChunk       = 0x09
	frameEnd         = 0x0a // after the last chunk: the number of chunks, and the checksum of the whole
	frameDone        = 0x0b // the snapshot is complete and durable
	frameFail        = 0x0c // the reason why a transfer ends, from either side
	frameKeepAlive   = 0x0d // no content; shows that the sender is alive
	frameBye         = 0x0e // the reason why the connection ends, as in the answer to a hello
	frameReverseDial = 0x0f // asks the other side to open a connection of this class for the sender
)

const (
	frameHeaderBytes = 9
	// maxControlBytes is the size limit for frames with a few numbers or a sentence.
	maxControlBytes = 4 * kib
	// MaxChunkBytes is the size limit for a chunk of a snapshot. A chunk has about a MiB, or a
	// single record, which can be as large as a request.
	MaxChunkBytes = 576 * mib
	// growBytes is the most that is allocated for a frame before its bytes arrive.
	growBytes = mib
	// reusedBytes is the size of the largest body whose memory is reused for the next frame. The
	// usual chunk of a snapshot is slightly larger than a MiB.
	reusedBytes = 2 * mib
)

// appendFrame begins a frame at the end of b. The caller appends the body and then calls endFrame.
func appendFrame(b []byte, frameKind byte) (out []byte, start int) {
	return append(b, 0, 0, 0, 0, 0, 0, 0, 0, frameKind), len(b)
}

// endFrame sets the length and the checksum of the frame that begins at start and ends at the end of b.
func endFrame(b []byte, start int) {
	f := b[start:]
	binary.BigEndian.PutUint32(f, uint32(len(f)-8))
	sum := codec.Checksum(f[:4], f[8:])
	binary.BigEndian.PutUint32(f[4:], sum)
}

// frame returns a complete frame with the given body.
func frame(frameKind byte, body ...byte) []byte {
	b, start := appendFrame(make([]byte, 0, frameHeaderBytes+len(body)), frameKind)
	b = append(b, body...)
	endFrame(b, start)
	return b
}

// errFrame means that the peer has sent an invalid or unexpected frame.
var errFrame = errors.New("the peer protocol was violated")

// frameReader reads frames from a connection.
type frameReader struct {
	conn    net.Conn // for deadlines; nil means none
	buffer  *bufio.Reader
	max     int           // size limit for the body of a frame
	timeout time.Duration // read timeout; 0 means none

	received       func(n int) // called with the size of each frame; may be nil
	reuse          []byte      // body of the last frame that was read with share
	deadline       time.Time
	appliedTimeout time.Duration

	header [frameHeaderBytes]byte // of the last frame: length (4 bytes), checksum (4), kind (1)
}

const readBufferBytes = 32 * kib

func newFrameReader(conn net.Conn, limit int, timeout time.Duration, received func(int)) *frameReader {
	return &frameReader{conn: conn, buffer: bufio.NewReaderSize(conn, readBufferBytes), max: limit, timeout: timeout, received: received}
}

// next reads the next frame, and checks its length and checksum. With share,
// the body is in a reused buffer and valid only until the next call.
func (r *frameReader) next(share bool) (frameKind byte, body []byte, err error) {
	header := &r.header
	if err := r.fill(header[:]); err != nil {
		return 0, nil, err
	}
	length := int(binary.BigEndian.Uint32(header[:]))
	if length < 1 || length-1 > r.max {
		return 0, nil, fmt.Errorf("%w: a frame of %d bytes, where at most %d are allowed", errFrame, length, r.max)
	}
	if body, err = r.body(length-1, share); err != nil {
		return 0, nil, unexpected(err)
	}
	sum := codec.Checksum(header[:4], header[8:])
	if sum = crc32.Update(sum, codec.Castagnoli, body); sum != binary.BigEndian.Uint32(header[4:]) {
		return 0, nil, fmt.Errorf("%w: a frame of %d bytes (kind %#x) arrived corrupted: %w", errFrame, length, header[8], ErrCorrupt)
	}
	if r.received != nil {
		r.received(frameHeaderBytes + len(body))
	}
	return header[8], body, nil
}

// body reads the n bytes of a frame's body. It allocates memory only as they
// arrive, so that a peer cannot use it up by announcing a large frame. With
// share, it reuses the buffer of an earlier call.
func (r *frameReader) body(n int, share bool) ([]byte, error) {
	var b []byte
	if share && cap(r.reuse) >= n {
		b = r.reuse[:n]
		return b, r.fill(b)
	}
	b = make([]byte, min(n, growBytes))
	for have := 0; ; {
		if err := r.fill(b[have:]); err != nil {
			return nil, err
		}
		if have = len(b); have == n {
			break
		}
		size := min(n, 4*have)
		larger := make([]byte, size, max(size, reusedBytes))
		copy(larger, b)
		b = larger
	}
	if share && n <= reusedBytes {
		r.reuse = b
	}
	return b, nil
}

// fill reads all of b. It reads in parts, and the read timeout holds for each part.
func (r *frameReader) fill(b []byte) error {
	for len(b) > 0 {
		part := b[:min(len(b), growBytes)]
		if err := r.extendDeadline(); err != nil {
			return err
		}
		if _, err := io.ReadFull(r.buffer, part); err != nil {
			return err
		}
		b = b[len(part):]
	}
	return nil
}

// extendDeadline extends the read deadline. It does so only when a quarter of the time has passed,
// because setting a deadline costs time.
func (r *frameReader) extendDeadline() error {
	if r.timeout == 0 || r.conn == nil {
		return nil
	}
	now := time.Now()
	if r.timeout == r.appliedTimeout && r.deadline.Sub(now) > r.timeout-r.timeout/4 {
		return nil
	}
	r.appliedTimeout, r.deadline = r.timeout, now.Add(r.timeout)
	return r.conn.SetReadDeadline(r.deadline)
}

// numbersFrame returns a frame whose body consists of 64-bit numbers, such as frameNext and frameEnd.
func numbersFrame(frameKind byte, numbers ...uint64) []byte {
	b, start := appendFrame(make([]byte, 0, frameHeaderBytes+8*len(numbers)), frameKind)
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	endFrame(b, start)
	return b
}

// decodeNumbers decodes a body that consists of exactly these 64-bit numbers.
func decodeNumbers(body []byte, numbers ...*uint64) error {
	if len(body) != 8*len(numbers) {
		return fmt.Errorf("%w: %d bytes where %d numbers should be", errFrame, len(body), len(numbers))
	}
	for i, n := range numbers {
		*n = binary.BigEndian.Uint64(body[8*i:])
	}
	return nil
}
