package etcdfile

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
)

// Snapshot reads a snapshot that Export has made: first the file, then its SHA-256. It can be read once.
type Snapshot struct {
	dir  string
	file *os.File
	left int64 // bytes of the file that were not read yet
	size int64
	sum  hash.Hash
	tail []byte // the unread part of the checksum, after the file was read
}

func openSnapshot(dir, path string, size int64) (*Snapshot, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return &Snapshot{dir: dir, file: f, left: size, size: size, sum: sha256.New()}, nil
}

// Size returns the size of the file without its checksum.
func (s *Snapshot) Size() int64 { return s.size }

// Remaining returns how many bytes of the file were not read yet.
func (s *Snapshot) Remaining() int64 { return s.left }

// StorageVersion returns the version of the file's format.
func (s *Snapshot) StorageVersion() string { return StorageVersion }

// Read reads the file and then its checksum. A single call never returns parts of both.
func (s *Snapshot) Read(p []byte) (int, error) {
	if s.left > 0 {
		n, err := s.file.Read(p[:min(int64(len(p)), s.left)])
		s.sum.Write(p[:n])
		s.left -= int64(n)
		if s.left == 0 {
			s.tail = s.sum.Sum(nil)
		} else if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil && err != io.EOF {
			return n, fmt.Errorf("read the snapshot: %w", err)
		}
		return n, nil
	}
	if len(s.tail) == 0 {
		return 0, io.EOF
	}
	n := copy(p, s.tail)
	s.tail = s.tail[n:]
	return n, nil
}

// Close deletes the snapshot.
func (s *Snapshot) Close() error { return errors.Join(s.file.Close(), os.RemoveAll(s.dir)) }
