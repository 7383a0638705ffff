package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/decompress"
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
	headerOnly bool // its end was not read, so Size and Sum are not known

	wrappings []crypt.Wrapping // of its data key; nil if it is plain
	key       *crypt.DataKey   // see Unlock
}

var errTruncated = fmt.Errorf("%w: its end is missing", ErrDamaged)

// readHeaderAndFooter sets Header, Size and Sum. It reads the blocks only if the file is compressed.
func (f *File) readHeaderAndFooter(file vfs.File, content *decompress.Reader) error {
	var end footerWriter
	in := io.TeeReader(content, &end)
	header, err := io.ReadAll(io.LimitReader(in, int64(headerLen)))
	if err == nil {
		f.Header, err = decodeHeader(header)
	}
	if err == nil && f.Encrypted {
		err = f.readKeyBlock(in)
	}
	if err != nil || f.headerOnly {
		return err
	}
	if content.Compressed() {
		_, err = io.Copy(&end, content)
		f.Size = end.size
	} else {
		_, err = io.Copy(&end, io.NewSectionReader(file, f.Size-footerLen, footerLen))
	}
	switch footer := codec.NewReader(end.footer); {
	case err != nil:
		return err
	case f.Size < int64(headerLen+footerLen):
		return fmt.Errorf("%w: it has %d bytes", ErrDamaged, f.Size)
	case footer.Uint32() != 0 || int64(footer.Uint64()) != f.Size:
		return errTruncated
	default:
		f.Sum = Sum(footer.Rest())
		return nil
	}
}

// hash reads the whole file, and returns an error unless it has its SHA-256. It needs no key.
func (f *File) hash(ctx context.Context, fs vfs.FS, dir string) error {
	if f.headerOnly {
		if *f = readCopy(fs, dir, f.Name, true, false); f.Problem != nil {
			return f.Problem
		}
	}
	return f.withContent(fs, dir, func(_ vfs.File, content *decompress.Reader) error {
		const step = 8 << 20
		sum := sha256.New()
		for left := f.Size - sha256.Size; left > 0; left -= step {
			if _, err := io.CopyN(sum, content, min(left, step)); err != nil || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			}
		}
		if Sum(sum.Sum(nil)) != f.Sum {
			return fmt.Errorf("%w: its SHA-256 does not match", ErrDamaged)
		}
		return nil
	})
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
	err := f.withContent(fs, dir, func(_ vfs.File, content *decompress.Reader) error { return f.readChunks(content, visit) })
	if err != nil {
		return fmt.Errorf("read %s: %w", f.Name, err)
	}
	return nil
}

// readChunks passes each block's chunk to visit, and finally checks the length and the SHA-256 of the file.
func (f *File) readChunks(content io.Reader, visit func(chunk []byte) error) error {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxChunk))
	if err != nil {
		return err
	}
	defer decoder.Close()
	r := blockReader{file: f, in: content, sum: sha256.New(), zstd: decoder}
	if err := r.skipHeader(); err != nil {
		return err
	}
	var newerFormatErr error
	for {
		offset := r.offset
		block, err := r.nextBlock()
		if err != nil {
			return err
		} else if len(block) == 0 {
			return cmp.Or(r.checkFooter(), newerFormatErr)
		}
		chunk, err := r.decode(block, offset)
		if err == nil && newerFormatErr == nil {
			err = visit(chunk)
		}
		switch {
		case errors.Is(err, snapshot.ErrNewer): // only the SHA-256 shows whether the format is newer or its number is damaged
			newerFormatErr = fmt.Errorf("%w: the block at byte %d has a newer format", ErrNewer, offset)
		case errors.Is(err, snapshot.ErrChunk):
			return fmt.Errorf("%w: the block at byte %d: %w", ErrDamaged, offset, err)
		case err != nil:
			return err
		}
	}
}

// blockReader reads a file from its beginning up to its SHA-256. What its methods return is valid until the next call.
type blockReader struct {
	file          *File
	in            io.Reader
	offset        int64
	sum           hash.Hash // of the bytes before offset
	zstd          *zstd.Decoder
	buffer, chunk []byte

	aead      cipher.AEAD // nil for a plain file
	decrypted uint64      // blocks
	sawLast   bool        // the last block of an encrypted file has a method of its own
}

// read returns the next n bytes.
func (r *blockReader) read(n int) ([]byte, error) {
	if r.offset+int64(n) > r.file.Size-sha256.Size {
		return nil, fmt.Errorf("%w: a block at byte %d is longer than the file", ErrDamaged, r.offset)
	}
	r.buffer, r.offset = slices.Grow(r.buffer[:0], n)[:n], r.offset+int64(n)
	_, err := io.ReadFull(io.TeeReader(r.in, r.sum), r.buffer)
	return r.buffer, err
}

// skipHeader reads the header and the key block, which List has decoded before.
func (r *blockReader) skipHeader() error {
	header, err := r.read(headerLen)
	if err == nil && !bytes.Equal(header, r.file.Header.encode()) {
		err = fmt.Errorf("%w: it was just replaced", ErrDamaged)
	}
	if err == nil && r.file.Encrypted {
		r.aead = blockCipher(r.file.key, &r.file.Header)
		_, err = r.nextBlock()
	}
	return err
}

// nextBlock returns the method and the bytes of the next block. It is empty after the last one.
func (r *blockReader) nextBlock() ([]byte, error) {
	length, err := r.read(4)
	if err != nil {
		return nil, err
	}
	return r.read(int(binary.BigEndian.Uint32(length)))
}

// decode decrypts and decompresses the block that begins at offset.
func (r *blockReader) decode(block []byte, offset int64) (chunk []byte, err error) {
	if method := block[0]; r.aead != nil {
		if block, err = r.aead.Open(block[1:1], nil, block[1:], blockContext(r.decrypted, method)); err != nil || len(block) == 0 {
			return nil, fmt.Errorf("%w: the block at byte %d fails authentication", ErrDamaged, offset)
		}
		r.decrypted, r.sawLast = r.decrypted+1, method == methodEncryptedLast
	}
	switch block[0] {
	case methodPlain:
		return block[1:], nil
	case methodZstd:
		if r.chunk, err = r.zstd.DecodeAll(block[1:], r.chunk[:0]); err != nil {
			return nil, fmt.Errorf("%w: the block at byte %d cannot be unpacked: %w", ErrDamaged, offset, err)
		}
		return r.chunk, nil
	}
	return nil, fmt.Errorf("%w: the block at byte %d is stored by method %d", ErrDamaged, offset, block[0])
}

// checkFooter checks that the blocks end where the file says, and that its SHA-256 is right.
func (r *blockReader) checkFooter() error {
	switch b, err := r.read(8); {
	case err != nil || int64(binary.BigEndian.Uint64(b)) != r.file.Size || r.offset != r.file.Size-sha256.Size:
		return fmt.Errorf("%w: it has trailing data", ErrDamaged)
	case r.aead != nil && !r.sawLast:
		return fmt.Errorf("%w: its last block is missing", ErrDamaged)
	case Sum(r.sum.Sum(nil)) != r.file.Sum:
		return fmt.Errorf("%w: its SHA-256 does not match", ErrDamaged)
	}
	return nil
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
