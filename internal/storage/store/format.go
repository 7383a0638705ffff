package store

import (
	"cmp"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"holdfast/internal/lib/directory"
)

// createPebble creates a database in dir, which must not contain one. It first records
// FormatMajorVersion as Pebble's format. Otherwise Pebble begins with its oldest format and takes
// each step up to ours, with four syncs a step.
func createPebble(fs vfs.FS, dir string, a *monitor) (_ *pebble.DB, err error) {
	p := pebbleOptions(fs, Options{}, a)
	p.ErrorIfExists = true
	defer Recover(&err) // a directory that cannot be synced ends the caller by a panic: see monitor.fatal
	if err := directory.MakeDir(p.FS, dir); err != nil {
		return nil, err
	}
	marker, version, err := atomicfs.LocateMarker(p.FS, dir, "format-version")
	if err != nil {
		return nil, err
	}
	if version == "" {
		err = marker.Move(pebble.FormatMajorVersion(FormatMajorVersion).String())
	}
	err = cmp.Or(err, marker.Close())
	if err != nil {
		return nil, fmt.Errorf("record the format of its files: %w", err)
	}
	return openPebble(dir, p, a)
}
