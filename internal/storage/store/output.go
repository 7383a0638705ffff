package store

import (
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble panics if the last write, the sync or the closing of a blob file fails. So a blob file reports no error.
// Instead the table that refers to it fails, which makes Pebble discard both. That table is created before the blob
// file and closed after it. All tables fail that were open at that moment, and were made by the same kind of work.

// output is a table or a blob file that a flush or a merge writes.
type output struct {
	vfs.File
	monitor *monitor
	blobErr *atomic.Pointer[error] // the last failure of a blob file of the same kind of work
	earlier *error                 // its value when this file was created
}

// newOutput wraps a table or a blob file that was just created.
func (a *monitor) newOutput(f vfs.File, name string, category vfs.DiskWriteCategory) vfs.File {
	o := output{File: f, monitor: a, blobErr: &a.flushBlobErr}
	if category == MergeCategory {
		o.blobErr = &a.mergeBlobErr
	}
	if o.earlier = o.blobErr.Load(); isBlob(name) {
		return blobOutput{o}
	}
	return o
}

// Write implements vfs.File. It counts for DB.StallProgress.
func (o output) Write(p []byte) (int, error) {
	if o.monitor.stalled.Load() {
		o.monitor.stallWrites.Add(1)
	}
	return o.File.Write(p)
}

// Close implements vfs.File.
func (o output) Close() error {
	if err := o.blobErr.Load(); err != o.earlier {
		return errors.Join(*err, o.File.Close())
	}
	return o.File.Close()
}

// blobOutput leaves its errors to its table.
type blobOutput struct{ output }

// pass records a failure for the table, and returns nil.
func (o blobOutput) pass(err error) error {
	if err != nil {
		o.blobErr.Store(new(err))
	}
	return nil
}

func (o blobOutput) Write(p []byte) (_ int, err error) {
	if o.blobErr.Load() == o.earlier { // otherwise the file is discarded anyway
		_, err = o.output.Write(p)
	}
	return len(p), o.pass(err)
}

func (o blobOutput) SyncTo(length int64) (bool, error) {
	whole, err := o.File.SyncTo(length)
	return whole, o.pass(err)
}

func (o blobOutput) Sync() error     { return o.pass(o.File.Sync()) }
func (o blobOutput) SyncData() error { return o.pass(o.File.SyncData()) }
func (o blobOutput) Close() error    { return o.pass(o.File.Close()) }
