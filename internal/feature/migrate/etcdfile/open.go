package etcdfile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/decompress"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/platform"
	"holdfast/internal/storage/datadir"
)

// The errors of Open and of the methods of File.
var (
	// ErrNotSnapshot: the file is not one of etcd's.
	ErrNotSnapshot = errors.New("it is not an etcd snapshot or backend file")
	// ErrBackup: the file belongs to a directory of backups.
	ErrBackup = errors.New("it is a file that \"holdfast backup\" has written: \"holdfast restore\" reads it, given the directory that holds it and the others")
	// ErrGuard: the file is the placeholder that member/snap/db of a Holdfast member may be.
	ErrGuard = errors.New("it is member/snap/db of a Holdfast member, which is a placeholder without data, so a copy of it is not a backup: " +
		"back up with \"etcdctl snapshot save\" or \"holdfast backup\"")
	// ErrChecksum: the file has changed since it was written.
	ErrChecksum = errors.New("its checksum does not match: it was modified or truncated; take another copy")
	// ErrInUse: an etcd has the file open.
	ErrInUse = errors.New("a running etcd is using it: stop that etcd first, or save a snapshot of it and use that")
	// ErrNoChecksum: the file has no checksum, like a copy from a data directory.
	ErrNoChecksum = errors.New("it has no checksum at its end, so it was not made by \"snapshot save\"; if it is a copy of a stopped member's file, use --skip-hash-check")
)

// OpenOptions are the options of Open.
type OpenOptions struct {
	// SkipChecksum accepts a file without the SHA-256 that a snapshot ends with.
	SkipChecksum bool
	// Scratch is where a compressed snapshot is unpacked; "" means the system's directory. Close leaves nothing there.
	Scratch string
	// OnlyScratch rules out the system's directory. If Scratch is "", a file that must be unpacked is then refused.
	OnlyScratch bool
	// FS resolves the name of the file, as in directory.OpenFile. It may be nil.
	FS vfs.FS
}

// File is an etcd bbolt file that is open for reading.
type File struct {
	path   string
	db     *bolt.DB
	locked *os.File // the file of db
}

// lockTimeout is how long Open waits for the file lock of another process.
const lockTimeout = time.Second

// Open opens a snapshot or a backend file, which may be compressed with gzip or zstd, and checks
// it. The errors are ErrNotSnapshot, ErrBackup, ErrChecksum, ErrNoChecksum, ErrInUse, those of
// package decompress, and those of the operating system.
func Open(name string, o OpenOptions) (*File, error) {
	var file *os.File
	path, remove, err := decompressToFile(name, o)
	if err == nil {
		defer remove()
		file, err = directory.OpenFile(o.FS, path, os.O_RDONLY, 0)
	}
	if err == nil {
		defer func() { _ = file.Close() }()
		err = checkMagic(file)
	}
	if err == nil && !o.SkipChecksum {
		err = checkSum(file)
	}
	if err != nil {
		return nil, fmt.Errorf("read the snapshot %s: %w", name, err)
	}
	f := &File{path: name}
	open := func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		f.locked, err = directory.OpenFile(o.FS, name, flag, mode)
		return f.locked, err
	}
	err = f.recoverDamage(func() (err error) {
		f.db, err = openBolt(path, &bolt.Options{ReadOnly: true, OpenFile: open})
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := f.view(func(tx *bolt.Tx) error { return checkBuckets(file, tx) }); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// openBolt opens a bbolt file. The error is ErrInUse if another process has locked it.
func openBolt(path string, o *bolt.Options) (*bolt.DB, error) {
	o.Timeout = lockTimeout
	db, err := bolt.Open(path, 0o600, o)
	if errors.Is(err, bolterrors.ErrTimeout) {
		err = ErrInUse
	}
	return db, err
}

// checkBuckets checks the pages of a file, and that it has the buckets that every etcd makes.
func checkBuckets(file io.ReaderAt, tx *bolt.Tx) error {
	if err := checkPages(file, tx); err != nil {
		return err
	}
	for _, name := range [][]byte{bucketKey, bucketMeta} {
		if tx.Bucket(name) == nil {
			return fmt.Errorf("%w: it has no bucket %q", ErrNotSnapshot, name)
		}
	}
	return nil
}

// Close closes the file.
func (f *File) Close() error {
	platform.ReleaseFlock(f.locked) // bbolt does so only for a file that it may write
	return f.db.Close()
}

// view calls read in a transaction, under recoverDamage.
func (f *File) view(read func(*bolt.Tx) error) error {
	return f.recoverDamage(func() error { return f.db.View(read) })
}

// recoverDamage calls read, and turns the panics and memory faults of bbolt on a damaged file into ErrNotSnapshot.
func (f *File) recoverDamage(read func() error) (err error) {
	before := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(before)
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("read %s: %w: %v", f.path, ErrNotSnapshot, p)
		}
	}()
	if err := read(); err != nil {
		return fmt.Errorf("read %s: %w", f.path, err)
	}
	return nil
}

// boltMagic is in the first page of a bbolt file, after the 16 bytes of the page's header.
const boltMagic = 0xED0CDAED

// backupMagic begins each file of a directory of backups.
const backupMagic = "HFBACKUP"

// checkMagic refuses files that bbolt need not look at.
func checkMagic(f *os.File) error {
	var head [20]byte
	_, err := f.ReadAt(head[:], 0)
	if bytes.HasPrefix(head[:], []byte(backupMagic)) {
		return ErrBackup
	}
	if strings.HasPrefix(datadir.GuardText, string(head[:])) {
		return ErrGuard
	}
	if err != nil || binary.NativeEndian.Uint32(head[16:]) != boltMagic {
		return fmt.Errorf("%w; %w", ErrNotSnapshot, decompress.ErrFormat)
	}
	return nil
}

// checkSum compares the file with the SHA-256 at its end. The length of a bbolt file is a multiple of 512.
func checkSum(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	length := info.Size() - sha256.Size
	if info.Size()%512 == 0 {
		return ErrNoChecksum
	}
	if length <= 0 || length%512 != 0 {
		return ErrChecksum
	}
	sum, err := sumOf(f, length)
	if err != nil {
		return err
	}
	want := make([]byte, sha256.Size)
	if _, err := f.ReadAt(want, length); err != nil || bytes.Equal(sum, want) {
		return err
	}
	return ErrChecksum
}

// sumOf returns the SHA-256 of the first bytes of a file.
func sumOf(f *os.File, length int64) ([]byte, error) {
	sum := sha256.New()
	_, err := io.Copy(sum, io.NewSectionReader(f, 0, length))
	return sum.Sum(nil), err
}

// Status is the description of a snapshot that etcdutl prints.
type Status struct {
	Hash      uint32         `json:"hash"` // CRC-32C over all buckets, names, keys and values
	Revision  ident.Revision `json:"revision"`
	TotalKey  int            `json:"totalKey"` // keys that are not deleted
	TotalSize int64          `json:"totalSize"`
	Version   string         `json:"version"` // of the storage, such as 3.6.0; empty if the file is older than 3.6
}

// Status reads the whole file and checks that its keys are in order.
// bbolt's own check is not used, because it reads in a goroutine whose faults cannot be recovered.
func (f *File) Status(ctx context.Context) (s Status, err error) {
	live := map[[16]byte]struct{}{} // hashes of the keys that are not deleted so far
	steps := 0
	readBucket := func(name []byte, b *bolt.Bucket) error {
		s.Hash = checksum(s.Hash, name)
		var last []byte
		return b.ForEach(func(k, v []byte) error {
			if last != nil && bytes.Compare(last, k) >= 0 {
				return fmt.Errorf("%w: the key %x of %s comes after %x", ErrNotSnapshot, k, name, last)
			}
			if steps++; steps%1024 == 0 && ctx.Err() != nil {
				return ctx.Err()
			}
			last, s.Hash = k, checksum(checksum(s.Hash, k), v)
			if !bytes.Equal(name, bucketKey) {
				return nil
			}
			c, err := decodeChange(k, v, new(mvccpb.KeyValue))
			s.Revision = c.Revision
			if sum := sha256.Sum256(c.Key); c.Deleted {
				delete(live, [16]byte(sum[:]))
			} else {
				live[[16]byte(sum[:])] = struct{}{}
			}
			return err
		})
	}
	err = f.view(func(tx *bolt.Tx) error {
		s.TotalSize, s.Version = tx.Size(), string(get(tx, bucketMeta, keyStorageVersion))
		return tx.ForEach(readBucket)
	})
	s.TotalKey = len(live)
	return s, err
}

// Backend returns the path of the backend file in an etcd data directory, and whether that file exists.
func Backend(path string) (backend string, ok bool) {
	backend = filepath.Join(path, "member", "snap", "db")
	info, err := os.Stat(backend)
	return backend, err == nil && info.Mode().IsRegular()
}
