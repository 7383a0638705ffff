package backup

import (
	"bytes"
	"cmp"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/directory"
)

// The methods to store a chunk.
const (
	methodPlain = 0
	methodZstd  = 1
)

// The methods of the blocks of an encrypted file.
const (
	methodKeys          = 2
	methodEncrypted     = 3
	methodEncryptedLast = 4
)

// Writer writes one file. It checks each chunk, and the file counts only when it is complete.
type Writer struct {
	dir    *Dir
	header Header
	path   string // of the temporary file
	file   vfs.File
	sum    hash.Hash
	size   int64
	reader snapshot.Reader
	zstd   *zstd.Encoder
	buffer []byte

	aead   cipher.AEAD // nil for a plain file
	blocks uint64      // that were encrypted
	sealed []byte
}

// Create begins the next file. The Writer takes Cluster and Revision of the header from the first
// chunk. Create sets Encrypted and Previous: an incremental backup continues the last file. The Number of
// h counts only for the first file of a directory, and is taken from the Time if it is 0.
func (d *Dir) Create(h Header) (*Writer, error) {
	last, continues := d.Last()
	h.Number, h.Previous, h.Encrypted = cmp.Or(h.Number, firstNumber(h.Time)), Sum{}, d.ring != nil
	if last.Name != "" {
		h.Number = numberIn(last.Name) + 1
	}
	if !h.IsFull() {
		if !continues || last.Revision != h.Since || !d.SameKeys(&last) {
			return nil, fmt.Errorf("the changes after revision %d do not continue %s, which ends at revision %d", h.Since, last.Name, last.Revision)
		}
		h.Previous = last.Sum
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	w := &Writer{dir: d, header: h, path: d.fs.PathJoin(d.path, fileName(&h)+tempSuffix), sum: sha256.New(), zstd: encoder}
	if w.file, err = directory.CreatePrivate(d.fs, w.path); err != nil {
		return nil, fmt.Errorf("begin a backup: %w", err)
	}
	return w, nil
}

// Write checks the next chunk of the snapshot stream and appends it as a block: a 32-bit length, a method byte, and the chunk,
// compressed if that shrinks it and encrypted if the file is. The file's header is written with the first chunk, which names the
// cluster and the revision. The errors are snapshot.ErrChunk and ErrNewer, and those of the file system. After an error, the
// caller must call Abort.
func (w *Writer) Write(chunk []byte) error {
	if err := w.reader.Read(chunk, nil); err != nil {
		return err
	}
	if w.size == 0 {
		w.header.Cluster, w.header.Revision = w.reader.Header().Cluster, w.reader.Header().Revision
		head := w.header.encode()
		if w.header.Encrypted {
			head, w.aead = append(head, keyBlock(w.dir.wrappings)...), blockCipher(w.dir.key, &w.header)
		}
		if err := w.put(head); err != nil {
			return err
		}
	}
	b := append(w.buffer[:0], 0, 0, 0, 0, methodZstd)
	if b = w.zstd.EncodeAll(chunk, b); len(b) >= 5+len(chunk) {
		b = append(append(b[:4], methodPlain), chunk...)
	}
	if w.buffer = b; w.aead != nil {
		method := byte(methodEncrypted)
		if w.reader.Ended() {
			method = methodEncryptedLast
		}
		w.sealed = w.aead.Seal(append(w.sealed[:0], 0, 0, 0, 0, method), nil, b[4:], blockContext(w.blocks, method))
		b, w.blocks = w.sealed, w.blocks+1
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return w.put(b)
}

func (w *Writer) put(b []byte) error {
	w.sum.Write(b)
	w.size += int64(len(b))
	if _, err := w.file.Write(b); err != nil {
		return fmt.Errorf("write %s: %w", w.path, err)
	}
	return nil
}

// Size returns the number of bytes written so far.
func (w *Writer) Size() int64 { return w.size }

// Finish makes the file durable and gives it its final name, so that no partial file has one. It returns an error if chunks are
// missing.
func (w *Writer) Finish() (File, error) {
	if !w.reader.Ended() {
		return File{}, fmt.Errorf("%w: it ends before chunk %d", snapshot.ErrChunk, w.reader.Next())
	}
	end := binary.BigEndian.AppendUint64(make([]byte, 4, footerLen), uint64(w.size+int64(footerLen)))
	if err := w.put(end); err != nil {
		return File{}, err
	}
	f := File{Name: fileName(&w.header), Header: w.header, Size: w.size + sha256.Size, Sum: Sum(w.sum.Sum(nil)), wrappings: w.dir.wrappings, key: w.dir.key}
	if err := w.put(bytes.Clone(f.Sum[:])); err != nil {
		return File{}, err
	}
	err := errors.Join(w.file.Sync(), w.file.Close())
	if w.file = nil; err != nil {
		return File{}, fmt.Errorf("write %s: %w", w.path, err)
	}
	if err := w.dir.fs.Rename(w.path, w.dir.fs.PathJoin(w.dir.path, f.Name)); err != nil {
		return File{}, fmt.Errorf("rename the finished backup: %w", err)
	}
	if err := directory.SyncDir(w.dir.fs, w.dir.path); err != nil {
		return File{}, err
	}
	w.path, w.dir.chains = "", appendFile(w.dir.chains, f)
	return f, nil
}

// Abort deletes an unfinished file. It does nothing after Finish, or if w is nil.
func (w *Writer) Abort() (err error) {
	if w == nil || w.path == "" {
		return nil
	}
	if w.file != nil {
		err = w.file.Close()
	}
	err = errors.Join(err, w.dir.fs.Remove(w.path))
	w.file, w.path = nil, ""
	return err
}
