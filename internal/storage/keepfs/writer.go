package keepfs

import (
	"os"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// writer is a file that is open for writing in a kept directory. Check may move it to a copy.
//
// Writes and syncs hold FS.writing, so none falls between the making of a copy and the move. The other methods hold
// only reading, so they go on while a copy waits for disk space.
type writer struct {
	fs      *FS
	reading sync.RWMutex
	file    vfs.File // replaced under FS.mu, FS.writing and reading
	offset  int64    // of Read and Write; the file's own position would not survive a move
}

// newWriter returns f as a writer if it is in a kept directory.
func (fs *FS) newWriter(name string, f vfs.File) vfs.File {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if f == nil || !fs.dirs[filepath.Dir(name)] {
		return f
	}
	w := &writer{fs: fs, file: f}
	fs.writers[w] = name
	return w
}

// renameWriters records the new name of a file for its writers. The name of a removed file is empty, so that its
// writers are never moved to a later file of the old name.
func (fs *FS) renameWriters(from, to string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for w, name := range fs.writers {
		if name == from {
			fs.writers[w] = to
		}
	}
}

// moveTo makes w use the durable copy name, which has size bytes. The caller holds FS.mu and FS.writing.
func (w *writer) moveTo(name string, size int64) error {
	copied, err := w.fs.FS.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	info, err := copied.Stat()
	if err == nil && info.Size() != size {
		err = os.ErrNotExist // the copy was deleted too, and OpenReadWrite has made an empty file
	}
	if err != nil {
		_ = copied.Close()
		return err
	}
	w.reading.Lock()
	defer w.reading.Unlock()
	_ = w.file.Close() // the copy has all of its content
	w.file = copied
	return nil
}

// Write implements vfs.File.
func (w *writer) Write(p []byte) (int, error) {
	w.fs.writing.RLock()
	defer w.fs.writing.RUnlock()
	n, err := w.file.WriteAt(p, w.offset)
	w.offset += int64(n)
	return n, err
}

// WriteAt implements vfs.File. Only the log uses it (K5).
func (w *writer) WriteAt(p []byte, offset int64) (int, error) {
	w.fs.writing.RLock()
	defer w.fs.writing.RUnlock()
	if w.fs.err != nil {
		return 0, w.fs.err
	}
	return w.file.WriteAt(p, offset)
}

// Preallocate implements vfs.File.
func (w *writer) Preallocate(offset, length int64) error {
	w.fs.writing.RLock()
	defer w.fs.writing.RUnlock()
	return w.file.Preallocate(offset, length)
}

// Sync implements vfs.File.
func (w *writer) Sync() error {
	w.fs.writing.RLock()
	defer w.fs.writing.RUnlock()
	return w.file.Sync()
}

// SyncData implements vfs.File.
func (w *writer) SyncData() error {
	w.fs.writing.RLock()
	defer w.fs.writing.RUnlock()
	return w.file.SyncData()
}

// SyncTo implements vfs.File.
func (w *writer) SyncTo(length int64) (bool, error) {
	w.fs.writing.RLock()
	defer w.fs.writing.RUnlock()
	return w.file.SyncTo(length)
}

// Read implements vfs.File.
func (w *writer) Read(p []byte) (int, error) {
	n, err := w.ReadAt(p, w.offset)
	w.offset += int64(n)
	return n, err
}

// ReadAt implements vfs.File.
func (w *writer) ReadAt(p []byte, offset int64) (int, error) {
	w.reading.RLock()
	defer w.reading.RUnlock()
	return w.file.ReadAt(p, offset)
}

// Prefetch implements vfs.File.
func (w *writer) Prefetch(offset, length int64) error {
	w.reading.RLock()
	defer w.reading.RUnlock()
	return w.file.Prefetch(offset, length)
}

// Stat implements vfs.File.
func (w *writer) Stat() (vfs.FileInfo, error) {
	w.reading.RLock()
	defer w.reading.RUnlock()
	return w.file.Stat()
}

// Fd implements vfs.File. A move closes the descriptor. So use it only after Remove, when no move can happen.
func (w *writer) Fd() uintptr {
	w.reading.RLock()
	defer w.reading.RUnlock()
	return w.file.Fd()
}

// Close implements vfs.File.
func (w *writer) Close() error {
	w.fs.mu.Lock()
	delete(w.fs.writers, w)
	w.fs.mu.Unlock()
	return w.file.Close()
}
