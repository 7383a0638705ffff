package wal

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A segment is sealed as soon as no crash can make the next one disappear, so that no crash looks like a deletion. And
// it is sealed before a record of the next one is reported as durable, so that no crash hides a deletion.
//
// A segment that overwrites entries can disappear until it has a durable record (isVoid). So the seal before it also
// proves that it has had one.

// writeSeal writes the seal of s, whose records reach to end, through the writable file f, and syncs it.
func (l *Log) writeSeal(f vfs.File, s *segment, end int64) error {
	if end+sealSize > s.size {
		return nil // releases up to 0.5.0 have not always left room
	}
	if _, err := f.WriteAt(s.seal(), end); err != nil {
		return err
	}
	return l.syncFile(f)
}

// sealBeforeTail seals the segment before the last. It does so even if the seal can be read: after a failed sync it may
// be only in the page cache. The seal replaces no record, because the records end where the last segment's header says;
// recovery checks that.
func (l *Log) sealBeforeTail() error {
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
	return errors.Join(l.writeSeal(f, s, l.tail.previous), f.Close())
}

// hasSeal reports whether the seal of s follows its records, which reach to end.
func (s *segment) hasSeal(end int64) (bool, error) {
	next := make([]byte, min(sealSize, s.size-end))
	if err := readFull(s.file, next, end); err != nil {
		return false, wrapSegmentError(s, err)
	}
	return slices.Equal(next, s.seal()), nil
}
