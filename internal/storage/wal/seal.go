package wal

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// writeSeal seals the segment s, whose records reach to end, through the writable file f. The name of the next segment
// must be durable. The seal is durable before that segment gets a record, so that no power cut hides its deletion.
//
// There is no seal if the next segment overwrites entries, because Open may remove that segment again (tailIsVoid).
// And releases up to 0.5.0 may have left no room for one.
func (l *Log) writeSeal(f vfs.File, s *segment, end int64, next *segment) error {
	if next.overwrites || end+sealSize > s.size {
		return nil
	}
	if _, err := f.WriteAt(s.seal(), end); err != nil {
		return err
	}
	return l.syncFile(f)
}

// sealRecovered seals the segment before the last, because a crash may have interrupted the last roll. It does so even
// if the seal can be read: after a failed sync it may be only in the page cache. The seal replaces no record, because
// recovery has checked that they end where the last segment's header says.
func (l *Log) sealRecovered() error {
	if len(l.mu.segments) < 2 {
		return nil
	}
	s := l.mu.segments[len(l.mu.segments)-2]
	f, err := l.fs.OpenReadWrite(s.path, category)
	if err != nil {
		return err
	}
	return errors.Join(l.writeSeal(f, s, l.tail.previous, l.tail), f.Close())
}
