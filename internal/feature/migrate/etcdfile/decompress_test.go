package etcdfile

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"
	bolt "go.etcd.io/bbolt"

	"holdfast/internal/lib/decompress"
)

// snapshotBytes returns a small snapshot.
func snapshotBytes(t *testing.T) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bolt.Open(path, 0o600, nil)
	must(t, err)
	must(t, db.Update(func(tx *bolt.Tx) error {
		for _, name := range buckets {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		return nil
	}))
	must(t, db.Close())
	b, err := os.ReadFile(path)
	must(t, err)
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

func gzipped(t *testing.T, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(b)
	must(t, errors.Join(err, w.Close()))
	return out.Bytes()
}

// A compressed snapshot is read like a plain one. No temporary file remains, whether the snapshot
// can be read or not.
func TestOpenPacked(t *testing.T) {
	whole := snapshotBytes(t)
	encoder, err := zstd.NewWriter(nil)
	must(t, err)
	byGzip := gzipped(t, whole)
	broken := bytes.Clone(whole)
	broken[len(broken)/2] ^= 1
	for _, c := range []struct {
		name string
		file []byte
		want error
		says string
	}{
		{"as it is", whole, nil, ""},
		{"gzip", byGzip, nil, ""},
		{"zstd", encoder.EncodeAll(whole, nil), nil, ""},
		{"gzip, cut short", byGzip[:len(byGzip)/2], decompress.ErrDamaged, "take another copy"},
		{"gzip of a damaged one", gzipped(t, broken), ErrChecksum, ""},
		{"gzip of something else", gzipped(t, []byte(strings.Repeat("text", 1000))), ErrNotSnapshot, ""},
		{"xz", []byte("\xfd7zXZ\x00 and so on"), ErrNotSnapshot, "unpack it first"},
		{"a backup", append([]byte("HFBACKUP"), make([]byte, 100)...), ErrBackup, ""},
	} {
		path, scratch := filepath.Join(t.TempDir(), "x"), t.TempDir()
		must(t, os.WriteFile(path, c.file, 0o600))
		f, err := Open(path, OpenOptions{Scratch: scratch})
		if left, _ := os.ReadDir(scratch); len(left) > 0 {
			t.Errorf("%s: %v is left", c.name, left)
		}
		if !errors.Is(err, c.want) || err != nil && (!strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), path)) {
			t.Errorf("%s: %v", c.name, err)
		}
		if err != nil {
			continue
		}
		if _, err := f.Status(context.Background()); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		must(t, f.Close())
	}
}

// A snapshot can be read from a pipe, as in: snapshot status <(ssh backup cat snapshot.db).
func TestOpenPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	must(t, syscall.Mkfifo(path, 0o600))
	whole := snapshotBytes(t)
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(path, whole, 0o600) }()
	f, err := Open(path, OpenOptions{})
	must(t, errors.Join(err, <-written))
	must(t, f.Close())
}

// fullDisk accepts left bytes.
type fullDisk struct{ left int }

func (d *fullDisk) Write(b []byte) (int, error) {
	if d.left -= len(b); d.left < 0 {
		return 0, &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}
	}
	return len(b), nil
}

// A file that decompresses to more than the disk holds is refused with advice.
func TestUnpackFullDisk(t *testing.T) {
	err := copyWithin(&fullDisk{1 << 20}, io.LimitReader(zeros{}, 1<<40), t.TempDir())
	if !errors.Is(err, ErrNoRoom) || !strings.Contains(err.Error(), "Make room there") {
		t.Error(err)
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}
