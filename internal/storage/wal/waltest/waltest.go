// Package waltest has a file system for tests that create logs and never read them.
package waltest

import (
	"math"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// headerBytes is the size of a segment's header.
const headerBytes = 4096

// HeadersOnly returns a file system that keeps only the header of each segment in a directory named log. Filling a
// segment with zeros would take most of the time of a restore.
func HeadersOnly(fs vfs.FS) vfs.FS { return headersOnly{fs} }

type headersOnly struct{ vfs.FS }

func (fs headersOnly) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	if err != nil || !strings.Contains(name, "/log/") {
		return f, err
	}
	return segment{f}, nil
}

type segment struct{ vfs.File }

func (f segment) WriteAt(p []byte, at int64) (int, error) {
	if at > 0 {
		return len(p), nil
	}
	_, err := f.File.WriteAt(p[:min(len(p), headerBytes)], at)
	return len(p), err
}

func (f segment) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return wholeSize{info}, err
}

type wholeSize struct{ vfs.FileInfo }

func (wholeSize) Size() int64 { return math.MaxInt64 }
