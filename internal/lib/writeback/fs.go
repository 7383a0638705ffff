package writeback

import (
	"cmp"
	"io"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS returns a file system whose Create makes files that are written back through the queue. OpenReadWrite, which the
// log uses, bypasses the queue. The files of disk must keep their descriptors, and store each byte at its offset.
func (q *Queue) FS(disk vfs.FS) vfs.FS { return &fileSystem{disk, q} }

type fileSystem struct {
	vfs.FS
	queue *Queue
}

// Unwrap implements vfs.FS.
func (fs *fileSystem) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *fileSystem) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return &file{File: f, stream: stream{queue: fs.queue, name: name, fd: f.Fd()}}, nil
}

type file struct {
	vfs.File
	mu     sync.Mutex // for stream; a caller that gives up on a slow write may close the file beside it
	stream stream
}

// Write implements vfs.File.
func (f *file) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.mu.Lock()
	defer f.mu.Unlock()
	return n, cmp.Or(err, f.stream.grow(f.stream.size+int64(n)))
}

// WriteAt implements vfs.File.
func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(p, offset)
	f.mu.Lock()
	defer f.mu.Unlock()
	return n, cmp.Or(err, f.stream.grow(offset+int64(n)))
}

// SyncTo implements vfs.File. It only asks for a write-back, so it has nothing to do where the queue works.
func (f *file) SyncTo(length int64) (whole bool, err error) {
	f.mu.Lock()
	queued := f.stream.disk != nil
	f.mu.Unlock()
	if queued {
		return false, f.stream.err()
	}
	return f.File.SyncTo(length)
}

// Sync implements vfs.File.
func (f *file) Sync() error { return f.afterSync(f.File.Sync()) }

// SyncData implements vfs.File.
func (f *file) SyncData() error { return f.afterSync(f.File.SyncData()) }

// afterSync returns the error of a sync, or that of a piece before or beside it (Q3).
func (f *file) afterSync(err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stream.sent = f.stream.size
	return cmp.Or(err, f.stream.wait())
}

// Close implements vfs.File.
func (f *file) Close() error {
	f.mu.Lock()
	err := f.stream.wait()
	f.stream.disk, f.stream.probed = nil, true // the descriptor may soon belong to another file
	f.mu.Unlock()
	return cmp.Or(err, f.File.Close())
}

// Fill lets write fill an empty file, which is written back through the queue. It does not sync or close the file.
// After an error the caller must discard the file, because a sync may not report that error again (Q3).
func (q *Queue) Fill(f *os.File, write func(io.Writer) error) error {
	w := &filler{file: f, stream: stream{queue: q, name: f.Name(), fd: f.Fd()}}
	return cmp.Or(write(w), w.stream.wait())
}

type filler struct {
	file   *os.File
	stream stream
}

func (w *filler) Write(p []byte) (int, error) {
	n, err := w.file.Write(p)
	return n, cmp.Or(err, w.stream.grow(w.stream.size+int64(n)))
}
