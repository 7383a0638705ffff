package pinfs

import "github.com/cockroachdb/pebble/v2/vfs"

// FS pins nothing on Windows, where a member refuses to keep data on disk.
type FS struct{ vfs.FS }

// New returns the file system of the operating system.
func New() *FS { return &FS{vfs.Default} }

// Unwrap implements vfs.FS.
func (fs *FS) Unwrap() vfs.FS { return fs.FS }

// Close does nothing.
func (*FS) Close() {}
