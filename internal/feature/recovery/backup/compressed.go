package backup

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/decompress"
)

// The decompressed size of a file may be maxDecompressedBase plus maxDecompressedRatio times its compressed size. The
// content is already compressed, so real backups hardly shrink. The limit stops the reader if a
// file was crafted to decompress without end.
const (
	maxDecompressedBase  = 1 << 30
	maxDecompressedRatio = 100
)

// withContent opens the file, and passes it to use with a reader of its original content, whether or
// not it was compressed later. Until the size of the content is known, it sets f.Size to the size on disk.
func (f *File) withContent(fs vfs.FS, dir string, use func(file vfs.File, content *decompress.Reader) error) error {
	path := fs.PathJoin(dir, f.Name)
	file, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	f.Size = cmp.Or(f.Size, info.Size())
	content, err := decompress.NewReader(file)
	if err != nil {
		return decompressError(err)
	}
	defer content.Close()
	content.Limit(maxDecompressedBase + maxDecompressedRatio*info.Size())
	err = use(file, content)
	if errors.Is(err, ErrNotBackup) && !strings.HasSuffix(f.Name, ".backup") { // another program has renamed it
		return fmt.Errorf("%w; %w", err, decompress.ErrFormat)
	}
	return decompressError(err)
}

// decompressError converts errors of decompression to those of this package.
func decompressError(err error) error {
	switch {
	case errors.Is(err, decompress.ErrDamaged) && !errors.Is(err, ErrDamaged):
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	case errors.Is(err, decompress.ErrTooLarge):
		return fmt.Errorf("%w, which is %d times its size and 1 GiB; if it is a backup all the same, unpack it first", err, maxDecompressedRatio)
	}
	return err
}

// footerWriter counts the bytes written to it, and keeps the last footerLen of them.
type footerWriter struct {
	size   int64
	footer []byte
}

func (w *footerWriter) Write(b []byte) (int, error) {
	w.size, w.footer = w.size+int64(len(b)), append(w.footer, b[max(len(b)-footerLen, 0):]...)
	w.footer = w.footer[max(len(w.footer)-footerLen, 0):]
	return len(b), nil
}
