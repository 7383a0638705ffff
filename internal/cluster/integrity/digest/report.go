package digest

import (
	"encoding/binary"
	"errors"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// MaxMarks is the largest number of marks in a report.
const MaxMarks = 16

const reportVersion = 1

// ErrReport: the bytes are not a valid report.
var ErrReport = errors.New("not a report of digests")

// Report is a member's message about its digests. The package comment describes the encoding.
type Report struct {
	Asks  ident.Index // where the sender wants to know the receiver's digest; 0 for nowhere
	Marks []Mark      // at most MaxMarks
}

// AppendReport appends the encoding of r. Marks beyond MaxMarks are left out.
func AppendReport(dst []byte, r Report) []byte {
	start := len(dst)
	marks := r.Marks[:min(len(r.Marks), MaxMarks)]
	dst = append(dst, reportVersion)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.Asks))
	dst = append(dst, byte(len(marks)))
	for _, m := range marks {
		dst = codec.AppendUint64s(dst, uint64(m.Index), m.Digest)
	}
	return codec.SealFrom(dst, start)
}

// DecodeReport decodes what AppendReport writes and accepts nothing else. The error is ErrReport.
func DecodeReport(b []byte) (Report, error) {
	in := codec.Open(b, reportVersion)
	r := Report{Asks: ident.Index(in.Uint64())}
	for range in.Byte() {
		r.Marks = append(r.Marks, Mark{ident.Index(in.Uint64()), in.Uint64()})
	}
	if !in.Done() || len(r.Marks) > MaxMarks {
		return Report{}, fmt.Errorf("%w: its %d bytes are damaged, or of a version that is not known", ErrReport, len(b))
	}
	return r, nil
}
