package transport

import (
	"encoding/binary"
	"fmt"
	"slices"

	"holdfast/internal/lib/codec"
)

// kindHealthDelta is a health report that has only the bytes in which it differs from the connection's previous one.
// It exists only on the wire: the handler gets the whole report as KindHealth.
const kindHealthDelta Kind = 6

// maxDeltaBase is the size of the largest report that a delta may refer to. It bounds the memory that a frame of short
// deltas takes when it is decoded. The reports of 20 members fit.
const maxDeltaBase = 768

// deltaBase is the last health report on one connection. Both ends have the same, because a connection delivers every
// frame in order or ends, and each connection begins without one.
type deltaBase struct{ report []byte }

// remember makes a whole report the base of the next delta.
func (base *deltaBase) remember(report []byte) {
	base.report = base.report[:0]
	if len(report) <= maxDeltaBase {
		base.report = append(base.report, report...)
	}
}

// appendReport appends a message with report: a delta if that is possible and shorter, and otherwise all of it.
func (base *deltaBase) appendReport(b, report []byte) []byte {
	kind, payload := KindHealth, report
	if len(report) == len(base.report) {
		if delta := base.deltaTo(report); len(delta) < len(report) {
			kind, payload = kindHealthDelta, delta
		}
	}
	base.remember(report)
	return codec.AppendSpan(append(b, byte(kind)), payload)
}

// deltaTo lists each run of changed bytes, after the number of unchanged bytes before it. report has the base's length.
func (base *deltaBase) deltaTo(report []byte) (delta []byte) {
	done := 0
	for at := 0; at < len(report); at++ {
		start := at
		for at < len(report) && report[at] != base.report[at] {
			at++
		}
		if at > start {
			delta = binary.AppendUvarint(delta, uint64(start-done))
			delta = codec.AppendSpan(delta, report[start:at])
			done = at
		}
	}
	return delta
}

// apply returns the report that delta stands for, which becomes the base. After an error the connection must end.
func (base *deltaBase) apply(delta []byte) ([]byte, error) {
	if len(base.report) == 0 {
		return nil, fmt.Errorf("%w: changes to a health report that was not sent", errFrame)
	}
	rest := base.report
	for d := new(codec.NewReader(delta)); d.Left() > 0; {
		unchanged, changed := d.Uvarint(), d.Span()
		if d.Failed || unchanged > uint64(len(rest)) || len(changed) > len(rest[unchanged:]) {
			return nil, fmt.Errorf("%w: changes that do not fit the last health report", errFrame)
		}
		rest = rest[unchanged:]
		rest = rest[copy(rest, changed):]
	}
	return slices.Clone(base.report), nil
}
