package etcdfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Snapshot reads a snapshot that Export has made: first the file, then its SHA-256. It can be read once.
type Snapshot struct {
	fs      vfs.FS
	dir     string
	file    vfs.File
	size    int64
	content io.LimitedReader // the part of the file that was not read yet
	sum     hash.Hash
	tail    bytes.Buffer // the unread part of the checksum, after the file was read
}

func openSnapshot(fs vfs.FS, dir, path string, size int64) (*Snapshot, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	content := io.LimitedReader{R: f, N: size}
	return &Snapshot{fs: fs, dir: dir, file: f, size: size, content: content, sum: sha256.New()}, nil
}

// Size returns the size of the file without its checksum.
func (s *Snapshot) Size() int64 { return s.size }

// Remaining returns how many bytes of the file were not read yet.
func (s *Snapshot) Remaining() int64 { return s.content.N }

// StorageVersion returns the version of the file's format.
func (s *Snapshot) StorageVersion() string { return StorageVersion }

// Read reads the file and then its checksum. A single call never returns parts of both.
func (s *Snapshot) Read(p []byte) (int, error) {
	if s.content.N == 0 {
		return s.tail.Read(p)
	}
	n, err := s.content.Read(p)
	if s.sum.Write(p[:n]); s.content.N == 0 {
		s.tail.Write(s.sum.Sum(nil))
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return n, fmt.Errorf("read the snapshot: %w", err)
	}
	return n, nil
}

// Close deletes the snapshot.
func (s *Snapshot) Close() error { return errors.Join(s.file.Close(), s.fs.RemoveAll(s.dir)) }
