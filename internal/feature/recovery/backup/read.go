package backup

import (
	"bytes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/crypt"
)

// maxChunk limits the memory for a chunk. It is far above the size of the largest value.
const maxChunk = 1 << 30

// File is a backup in a directory.
type File struct {
	Name string
	Header
	Size    int64 // before compression by a user
	Sum     Sum
	Problem error // why the file is unusable, as far as its header and its end show; nil if it is usable

	compressed bool // the file exists only in a compressed form

	wrappings []crypt.Wrapping // of its data key; nil if it is plain
	key       *crypt.DataKey   // see Unlock
}

func statFile(fs vfs.FS, dir, name string) File {
	f := File{Name: name}
	f.Problem = f.readHeaderAndFooter(fs, dir)
	return f
}

// readHeadAndFooter sets Size, Head and Sum without reading the blocks, unless the file is compressed.
func (f *File) readHeaderAndFooter(fs vfs.FS, dir string) error {
	file, err := fs.Open(fs.PathJoin(dir, f.Name))
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	f.Size = info.Size()
	r, err := f.reader(file, dir, f.Size)
	if err != nil {
		return err
	}
	defer r.Close()
	if r.Compressed() {
		return f.scanCompressed(r)
	}
	head := make([]byte, min(f.Size, int64(headerLen)))
	if _, err := file.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if f.Header, err = decodeHeader(head); err != nil {
		return err
	}
	if f.Encrypted {
		if _, err := f.readKeyBlock(io.NewSectionReader(file, int64(headerLen), f.Size-int64(headerLen))); err != nil {
			return err
		}
	}
	end := make([]byte, footerLen)
	if f.Size < int64(headerLen+footerLen) {
		return fmt.Errorf("%w: it has %d bytes", ErrDamaged, f.Size)
	}
	if _, err := file.ReadAt(end, f.Size-int64(footerLen)); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if binary.BigEndian.Uint32(end) != 0 || int64(binary.BigEndian.Uint64(end[4:])) != f.Size {
		return fmt.Errorf("%w: its end is missing", ErrDamaged)
	}
	copy(f.Sum[:], end[12:])
	return nil
}

// Read passes the chunks of the file to visit, in order. Each is valid only during the call. The content is verified
// only when Read returns without an error. The errors are ErrDamaged, those of visit, and those of the file system.
// An encrypted file must be unlocked first.
func (f *File) Read(fs vfs.FS, dir string, visit func(chunk []byte) error) error {
	if f.Problem != nil {
		return fmt.Errorf("%s: %w", f.Name, f.Problem)
	}
	if f.Encrypted && f.key == nil {
		return fmt.Errorf("%s: %w", f.Name, &crypt.KeyError{Needed: f.wrappings})
	}
	file, err := fs.Open(fs.PathJoin(dir, f.Name), vfs.SequentialReadsOption)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	r, err := f.reader(file, dir, info.Size())
	if err == nil {
		defer r.Close()
		err = f.read(r, visit)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", f.Name, decompressError(err))
	}
	return nil
}

// read passes each block's chunk to visit, and finally compares the length and the SHA-256 of the file.
func (f *File) read(file io.Reader, visit func(chunk []byte) error) error {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxChunk))
	if err != nil {
		return err
	}
	defer decoder.Close()
	sum := sha256.New()
	left := f.Size - sha256.Size
	var buffer, chunk []byte
	next := func(n int64) ([]byte, error) {
		if n > left {
			return nil, fmt.Errorf("%w: a block at byte %d is longer than the file", ErrDamaged, f.Size-sha256.Size-left)
		}
		if int64(cap(buffer)) < n {
			buffer = make([]byte, n)
		}
		if _, err := io.ReadFull(file, buffer[:n]); err != nil {
			return nil, err
		}
		sum.Write(buffer[:n])
		left -= n
		return buffer[:n], nil
	}
	head, err := next(int64(headerLen))
	if err != nil {
		return err
	}
	if !bytes.Equal(head, f.Header.encode()) {
		return fmt.Errorf("%w: it was just replaced", ErrDamaged)
	}
	var aead cipher.AEAD
	if f.Encrypted {
		aead = blockCipher(f.key, &f.Header)
	}
	var newer error
	ended := !f.Encrypted // the last block of an encrypted file is marked
	for number := uint64(0); ; number++ {
		at := f.Size - sha256.Size - left
		b, err := next(4)
		if err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(b)
		if n == 0 {
			break
		}
		if b, err = next(int64(n)); err != nil {
			return err
		}
		if f.Encrypted {
			if number == 0 {
				continue // it has the key
			}
			method := b[0]
			if b, err = aead.Open(b[1:1], nil, b[1:], blockContext(number-1, method)); err != nil || len(b) == 0 {
				return fmt.Errorf("%w: the block at byte %d fails authentication", ErrDamaged, at)
			}
			ended = method == methodEncryptedLast
		}
		switch b[0] {
		case methodPlain:
			chunk = append(chunk[:0], b[1:]...)
		case methodZstd:
			if chunk, err = decoder.DecodeAll(b[1:], chunk[:0]); err != nil {
				return fmt.Errorf("%w: the block at byte %d cannot be unpacked: %w", ErrDamaged, at, err)
			}
		default:
			return fmt.Errorf("%w: the block at byte %d is stored by method %d", ErrDamaged, at, b[0])
		}
		if newer != nil {
			continue // only the SHA-256 shows whether the format is newer or its number is damaged
		}
		if err := visit(chunk); errors.Is(err, snapshot.ErrNewer) {
			newer = fmt.Errorf("%w: the block at byte %d has a newer format", ErrNewer, at)
		} else if err != nil {
			if errors.Is(err, snapshot.ErrChunk) {
				err = fmt.Errorf("%w: the block at byte %d: %w", ErrDamaged, at, err)
			}
			return err
		}
	}
	if b, err := next(8); err != nil || int64(binary.BigEndian.Uint64(b)) != f.Size || left != 0 {
		return fmt.Errorf("%w: it has trailing data", ErrDamaged)
	}
	if !ended {
		return fmt.Errorf("%w: its last block is missing", ErrDamaged)
	}
	if Sum(sum.Sum(nil)) != f.Sum {
		return fmt.Errorf("%w: its SHA-256 does not match", ErrDamaged)
	}
	return newer
}

// EachRecord passes the records of the file to record, which may be nil to only verify the file.
func (f *File) EachRecord(fs vfs.FS, dir string, record func(key, value []byte) error) error {
	var r snapshot.Reader
	err := f.Read(fs, dir, func(chunk []byte) error { return r.Read(chunk, record) })
	if err == nil && !r.Ended() {
		err = fmt.Errorf("read %s: %w: chunk %d is missing", f.Name, ErrDamaged, r.Next())
	}
	return err
}
