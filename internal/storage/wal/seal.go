package wal

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A segment is sealed only while the name of the next one is durable, so that no crash looks like a deletion. And it is
// sealed before the next one gets a record, so that no crash hides a deletion.

// writeSeal writes or erases the seal of s, whose records reach to end, through the writable file f, and syncs it.
func (l *Log) writeSeal(f vfs.File, s *segment, end int64, sealed bool) error {
	if end+sealSize > s.size {
		return nil // releases up to 0.5.0 have not always left room
	}
	b := zeros[:sealSize]
	if sealed {
		b = s.seal()
	}
	if _, err := f.WriteAt(b, end); err != nil {
		return err
	}
	return l.syncFile(f)
}

// setLastSeal writes or erases the seal of the segment before the last, for Open. It writes even bytes that can be read
// there: after a failed sync they may be only in the page cache. They replace no record, because recovery has checked
// that the records end where the last segment's header says.
func (l *Log) setLastSeal(sealed bool) error {
	if len(l.mu.segments) < 2 {
		return nil
	}
	s := l.mu.segments[len(l.mu.segments)-2]
	f, err := l.fs.OpenReadWrite(s.path, category)
	if err != nil {
		return err
	}
	return errors.Join(l.writeSeal(f, s, l.tail.previous, sealed), f.Close())
}
