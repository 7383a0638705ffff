package etcdfile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/datadir"
)

// The errors of Open and of the methods of File.
var (
	// ErrNotSnapshot: the file is not one of etcd's.
	ErrNotSnapshot = errors.New("it is not an etcd snapshot or backend file")
	// ErrBackup: the file belongs to a directory of backups.
	ErrBackup = errors.New("it is a file that \"holdfast backup\" has written: \"holdfast restore\" reads it, given the directory that holds it and the others")
	// ErrGuard: the file is member/snap/db of a data directory of Holdfast.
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
}

// File is an etcd bbolt file that is open for reading.
type File struct {
	path string
	db   *bolt.DB
}

// lockTimeout is how long Open waits for the file lock of another process.
const lockTimeout = time.Second

// Open opens a snapshot or a backend file, which may be compressed with gzip or zstd, and checks
// it. The errors are ErrNotSnapshot, ErrBackup, ErrChecksum, ErrNoChecksum, ErrInUse, those of
// package decompress, and those of the operating system.
func Open(name string, o OpenOptions) (_ *File, err error) {
	path, remove, err := decompressToFile(name, o)
	if err != nil {
		return nil, fmt.Errorf("read the snapshot %s: %w", name, err)
	}
	defer remove()
	if err := checkMagic(path); err != nil {
		return nil, fmt.Errorf("read the snapshot %s: %w", name, err)
	}
	if !o.SkipChecksum {
		if err := checkSum(path); err != nil {
			return nil, fmt.Errorf("read the snapshot %s: %w", name, err)
		}
	}
	f := &File{path: name}
	err = f.recoverDamage(func() error {
		f.db, err = bolt.Open(path, 0o400, &bolt.Options{ReadOnly: true, Timeout: lockTimeout})
		if errors.Is(err, bolterrors.ErrTimeout) {
			return ErrInUse
		}
		if err != nil {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		return f.db.View(func(tx *bolt.Tx) error {
			if err := checkPages(file, f.db, tx); err != nil {
				return err
			}
			for _, name := range [][]byte{bucketKey, bucketMeta} {
				if tx.Bucket(name) == nil {
					return fmt.Errorf("%w: it has no bucket %q", ErrNotSnapshot, name)
				}
			}
			return nil
		})
	})
	if err != nil {
		if f.db != nil {
			_ = f.db.Close()
		}
		return nil, err
	}
	return f, nil
}

// Close closes the file.
func (f *File) Close() error { return f.db.Close() }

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
func checkMagic(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var head [20]byte
	_, err = io.ReadFull(f, head[:])
	if bytes.HasPrefix(head[:], []byte(backupMagic)) {
		return ErrBackup
	}
	if strings.HasPrefix(datadir.GuardText, string(head[:])) {
		return ErrGuard
	}
	if err != nil || binary.NativeEndian.Uint32(head[16:]) != boltMagic {
		return fmt.Errorf("%w; if a program has compressed or encrypted it, undo that first", ErrNotSnapshot)
	}
	return nil
}

// checkSum compares the file with the SHA-256 at its end. The length of a bbolt file is a multiple of 512.
func checkSum(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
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
	sum := sha256.New()
	if _, err := io.CopyN(sum, f, length); err != nil {
		return err
	}
	want, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return ErrChecksum
	}
	return nil
}

// Status is the description of a snapshot that etcdutl prints.
type Status struct {
	Hash      uint32 // CRC-32C over all buckets, names, keys and values
	Revision  ident.Revision
	TotalKey  int // keys that are not deleted
	TotalSize int64
	Version   string // of the storage, such as 3.6.0; empty if the file is older than 3.6
}

// Status reads the whole file and checks that its keys are in order.
func (f *File) Status(ctx context.Context) (s Status, err error) {
	err = f.recoverDamage(func() error {
		return f.db.View(func(tx *bolt.Tx) error {
			// bbolt's own check is not used, because it reads in a goroutine whose faults cannot be recovered.
			r := statusReader{ctx: ctx, hash: crc32.New(codec.Castagnoli), live: map[[16]byte]struct{}{}}
			if err := tx.ForEach(r.bucket); err != nil {
				return err
			}
			s = Status{r.hash.Sum32(), r.revision, len(r.live), tx.Size(), string(tx.Bucket(bucketMeta).Get(keyStorageVersion))}
			return nil
		})
	})
	return s, err
}

// statusReader receives the records of a file in order.
type statusReader struct {
	ctx      context.Context
	hash     hash.Hash32
	revision ident.Revision
	live     map[[16]byte]struct{} // hashes of the keys that are not deleted so far
	steps    int
}

// bucket adds a bucket to the hash and checks the order of its keys. From the bucket "key" it also takes the
// latest revision and the keys that are not deleted.
func (r *statusReader) bucket(name []byte, b *bolt.Bucket) error {
	_, _ = r.hash.Write(name)
	isKeys := bytes.Equal(name, bucketKey)
	var last []byte
	return b.ForEach(func(k, v []byte) error {
		if last != nil && bytes.Compare(last, k) >= 0 {
			return fmt.Errorf("%w: the key %x of %s comes after %x", ErrNotSnapshot, k, name, last)
		}
		last = k
		if r.steps++; r.steps%1024 == 0 && r.ctx.Err() != nil {
			return r.ctx.Err()
		}
		_, _ = r.hash.Write(k)
		_, _ = r.hash.Write(v)
		if !isKeys {
			return nil
		}
		rev, _, deleted, err := splitRevision(k)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrNotSnapshot, err)
		}
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(v, &kv); err != nil {
			return fmt.Errorf("%w: revision %d: %w", ErrNotSnapshot, rev, err)
		}
		r.revision = rev
		sum := sha256.Sum256(kv.Key)
		id := [16]byte(sum[:])
		if deleted {
			delete(r.live, id)
		} else {
			r.live[id] = struct{}{}
		}
		return nil
	})
}

// Backend returns the path of the backend file in an etcd data directory, and whether that file exists.
func Backend(path string) (backend string, ok bool) {
	backend = filepath.Join(path, "member", "snap", "db")
	info, err := os.Stat(backend)
	return backend, err == nil && info.Mode().IsRegular()
}
