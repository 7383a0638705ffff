package wal

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A segment is sealed as soon as no crash can make the next one disappear, so that no crash looks like a deletion. And
// it is sealed before a record of the next one is reported as durable, so that no crash hides a deletion.
//
// A segment that overwrites entries can disappear until it has a durable record (tailIsVoid). Releases up to 0.5.0
// remove it without erasing the seal before it, so an earlier seal would break a rollback after a crash.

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

// setLastSeal writes or erases the seal of the segment before the last. It writes even bytes that can be read there:
// after a failed sync they may be only in the page cache. They replace no record, because the records end where the
// last segment's header says; recovery checks that.
func (l *Log) setLastSeal(sealed bool) error {
	l.mu.Lock()
	segments := l.mu.segments
	l.mu.Unlock()
	if len(segments) < 2 {
		return nil
	}
	s := segments[len(segments)-2]
	f, err := l.fs.OpenReadWrite(s.path, category)
	if err != nil {
		return err
	}
	return errors.Join(l.writeSeal(f, s, l.tail.previous, sealed), f.Close())
}
