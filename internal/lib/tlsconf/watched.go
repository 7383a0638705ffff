package tlsconf

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

// watchedFile is a file that is read again after it has changed.
type watchedFile struct {
	fs    vfs.FS
	path  string // empty if there is no file; content is then always nil
	limit int    // of the size; 0 means maxFileBytes

	content []byte
	read    bool
	sum     [sha256.Size]byte // of the last content, even after take
	modTime time.Time
	size    int64
	settled bool // modTime was old enough when the file was read, see settleTime
	readAt  time.Time
	once    bool // a pipe or the like, which can be read only once, so content is kept
}

// settleTime is the age at which a modification time is reliable. File systems have a limited
// resolution, and a file may be written twice at the same time.
const settleTime = 2 * time.Second

// rereadInterval returns how long an unchanged size and modification time mean unchanged content. Some systems give all
// files the same time, so the file is read again after that. A large file is read less often.
func rereadInterval(size int64) time.Duration { return time.Minute * time.Duration(1+size>>20) }

// maxFileBytes is the size limit for a file. A list of a million revoked certificates has 40 MB.
const maxFileBytes = 256 << 20

// reload reads the file and reports whether its content has changed; after an error the old content stays. It skips the
// read if size and modification time are the same, unless that time was too recent to be reliable (not settled), or the
// last read was long ago. A pipe is read only once.
func (w *watchedFile) reload() (changed bool, err error) {
	if w.path == "" || w.read && w.once {
		return false, nil
	}
	info, err := w.fs.Stat(w.path)
	if err != nil {
		return false, fmt.Errorf("read %s: %w", w.path, err)
	}
	now := time.Now()
	if w.read && w.settled && info.ModTime().Equal(w.modTime) && info.Size() == w.size && now.Sub(w.readAt) < rereadInterval(w.size) {
		return false, nil
	}
	content, err := w.load()
	if err != nil {
		return false, fmt.Errorf("read %s: %w", w.path, err)
	}
	w.modTime, w.size, w.readAt = info.ModTime(), info.Size(), now
	age := now.Sub(w.modTime)
	w.settled = age > settleTime || age < -settleTime // otherwise a time in the future would never settle
	sum := sha256.Sum256(content)
	if w.read && sum == w.sum {
		return false, nil
	}
	w.read, w.sum, w.content, w.once = true, sum, content, !info.Mode().IsRegular()
	return true, nil
}

// take returns the content of the file. It keeps no copy of files that can be read again.
func (w *watchedFile) take() (content []byte, err error) {
	if w.path == "" || w.once {
		return w.content, nil
	}
	content, w.content = w.content, nil
	if content == nil {
		if content, err = w.load(); err != nil {
			return nil, fmt.Errorf("read %s: %w", w.path, err)
		}
	}
	return content, nil
}

// load reads the whole file, and refuses one above the size limit.
func (w *watchedFile) load() ([]byte, error) {
	limit := cmp.Or(w.limit, maxFileBytes)
	content, err := directory.ReadAtMost(w.fs, w.path, limit+1)
	if err == nil && len(content) > limit {
		err = fmt.Errorf("it is larger than %d bytes", limit)
	}
	return content, err
}
