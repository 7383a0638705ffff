package mvcc

import (
	"cmp"
	"context"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Meter learns how the changes of a Writer affect the live bytes (Counts.LiveBytes).
type Meter interface {
	// Changed is called for each put and each deletion of a key, which is valid during the call. grown is the change of
	// the live bytes. put is the length of the key and the value of a put, and 0 for a deletion.
	Changed(key []byte, grown, put int64)
}

// SetMeter has the following changes reported to m.
func (w *Writer) SetMeter(m Meter) { w.meter = m }

// liveBytesStep is how many keys LiveBytes reads between two calls of rest.
const liveBytesStep = 1024

// LiveBytes returns the live bytes that the keys of iv had at a revision. rest is called regularly and may block. The
// errors are those of ctx, ErrCompacted, ErrFutureRevision, ErrClosed and failures of the store.
func (v *View) LiveBytes(ctx context.Context, iv command.Interval, rev ident.Revision, rest func()) (int64, error) {
	rev, err := resolveRevision(rev, v.revision, v.compacted)
	if err != nil {
		return 0, err
	}
	var keys, bytes int64
	err = v.each(ctx, iv, rev, v.store.head, func(row Row) bool {
		bytes += row.size()
		if keys++; keys%liveBytesStep == 0 {
			rest()
		}
		return true
	})
	return bytes, cmp.Or(err, ctx.Err())
}
