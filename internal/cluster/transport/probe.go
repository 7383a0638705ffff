package transport

import (
	"encoding/binary"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/codec"
)

// A probe checks that a connection is alive and measures its round trip. It has a number. Its answer has the same
// number and the wall clock of the answering member, in nanoseconds since 1970.

func appendProbe(b []byte, number uint64) []byte {
	b, start := appendFrame(b, frameProbe)
	b = binary.BigEndian.AppendUint64(b, number)
	endFrame(b, start)
	return b
}

func probeAnswer(number uint64, wall time.Time) []byte {
	return numbersFrame(frameProbeAnswer, number, uint64(wall.UnixNano()))
}

func decodeProbe(body []byte) (number uint64, ok bool) {
	d := new(codec.NewReader(body))
	number = d.Uint64()
	return number, d.Done()
}

func decodeProbeAnswer(body []byte) (number uint64, wall time.Time, ok bool) {
	d := new(codec.NewReader(body))
	number = d.Uint64()
	wall = time.Unix(0, int64(d.Uint64()))
	return number, wall, d.Done()
}

func (l *link) fields(err error) []zap.Field {
	return []zap.Field{zap.Stringer("peer-id", l.p.id), zap.Stringer("class", l.class), zap.Error(err)}
}
