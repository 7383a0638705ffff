package wal

import (
	"fmt"
	"slices"

	"holdfast/internal/lib/ident"
)

// BeginPurge starts to remove every file that has had a record so far. Truncated records otherwise
// stay in spares (old segments kept for reuse), and in the unused rest of segments that were made from spares.
// BeginPurge removes the used spares. From now on the present segments are removed and not reused.
func (l *Log) BeginPurge() error {
	if err := l.usable(); err != nil {
		return err
	}
	l.purged = l.tail.sequence
	for i, s := range slices.Backward(l.spares) {
		if !s.recycled {
			continue
		}
		l.spares = slices.Delete(l.spares, i, i+1)
		if err := l.fs.Remove(s.path); err != nil {
			return fmt.Errorf("remove a spare log segment: %w", err)
		}
	}
	return l.syncDir()
}

// ContinuePurge takes a step towards removing all segments from before BeginPurge, and reports whether they are gone.
// It moves on to a new segment if a preallocated file (spare) is ready, and truncates the log up to through. The caller
// repeats it, and meanwhile provides a spare and flushes the store.
func (l *Log) ContinuePurge(through ident.Index) (done bool, err error) {
	if err := l.usable(); err != nil {
		return false, err
	}
	l.mu.Lock()
	h, start := header{start: l.last(), state: l.mu.state}, l.mu.start.Index
	l.mu.Unlock()
	if l.tail.sequence <= l.purged {
		if len(l.spares) == 0 {
			return false, nil
		}
		if err := l.roll(h, 0); err != nil {
			return false, err
		}
	}
	// The log may begin after through already, but in an old segment.
	if err := l.truncate(max(through, start)); err != nil {
		return false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.segments[0].sequence > l.purged, nil
}
