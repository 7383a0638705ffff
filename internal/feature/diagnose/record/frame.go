package record

import (
	"bytes"
	"encoding/binary"
	"errors"

	"holdfast/internal/lib/codec"
)

// fileHeader is the magic and the version.
const fileHeader = "HOLDFREC\x00\x00\x00\x01"

const frameHeaderBytes = 20

// A frame is one stored item with its header.
type frame []byte

// newFrame returns the frame of an item. at is in milliseconds since 1970.
func newFrame(at int64, body []byte) frame {
	f := make([]byte, 0, frameHeaderBytes+len(body))
	f = binary.BigEndian.AppendUint32(f, uint32(len(body)))
	f = binary.BigEndian.AppendUint64(f, uint64(at))
	f = binary.BigEndian.AppendUint32(f, codec.Checksum(body))
	f = binary.BigEndian.AppendUint32(f, codec.Checksum(f))
	return append(f, body...)
}

func (f frame) time() int64  { return int64(binary.BigEndian.Uint64(f[4:])) }
func (f frame) body() []byte { return f[frameHeaderBytes:] }

// header identifies the frame, because it has the time and the checksum.
func (f frame) header() [frameHeaderBytes]byte { return [frameHeaderBytes]byte(f) }

var (
	errDamaged = errors.New("a part of it is damaged")
	errFormat  = errors.New("it is damaged, or a newer release wrote it")
)

// eachFrame calls visit for the intact frames of a file. An incomplete last frame is no error: it is being written, or
// its write has failed and was repeated in the next file.
func eachFrame(file []byte, visit func(frame)) (err error) {
	if len(file) < len(fileHeader) {
		return nil
	}
	rest, ok := bytes.CutPrefix(file, []byte(fileHeader))
	if !ok {
		return errFormat
	}
	for len(rest) >= frameHeaderBytes {
		if codec.Checksum(rest[:16]) != binary.BigEndian.Uint32(rest[16:]) {
			// The length cannot be trusted, so the next frame may begin at any byte.
			rest, err = rest[1:], errDamaged
			continue
		}
		size := frameHeaderBytes + int64(binary.BigEndian.Uint32(rest))
		if size > int64(len(rest)) {
			break
		}
		if f := frame(rest[:size]); codec.Checksum(f.body()) == binary.BigEndian.Uint32(f[12:]) {
			visit(f)
		} else {
			err = errDamaged
		}
		rest = rest[size:]
	}
	return err
}
