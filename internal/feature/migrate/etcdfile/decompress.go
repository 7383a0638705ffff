package etcdfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/decompress"
	"holdfast/internal/lib/directory"
)

// Decompression leaves a twentieth of the disk free, but at most reserveBytes, because others may
// need the space, above all a member. The free space is checked after each stepBytes.
const (
	reserveBytes = 1 << 30
	stepBytes    = 64 << 20
)

// ErrNoRoom means that the decompressed file does not fit on the disk.
var ErrNoRoom = errors.New("there is no room to unpack it")

// ErrNoScratch means that a file must be unpacked, and OpenOptions.OnlyScratch allows no directory for that.
var ErrNoScratch = errors.New("it is compressed or a pipe, so it must be copied to a plain file first: give --scratch-dir a directory in memory or on an encrypted volume")

// decompressToFile returns a path to the content of a file. For a plain file that is name. bbolt needs random access,
// so compressed files and pipes are copied to a temporary file in the directory o.Scratch, or in the system's if that
// is empty or not writable. The path is valid until remove is called. A file that is already open stays readable.
func decompressToFile(name string, o OpenOptions) (path string, remove func(), err error) {
	file, err := directory.OpenFile(o.FS, name, os.O_RDONLY, 0)
	if err != nil {
		return "", nil, err
	}
	defer func() { _ = file.Close() }()
	r, err := decompress.NewReader(file)
	if err != nil {
		return "", nil, explainDecompressError(err)
	}
	defer r.Close()
	if info, err := file.Stat(); err != nil || !r.Compressed() && info.Mode().IsRegular() {
		return name, func() {}, err
	}
	if o.OnlyScratch && o.Scratch == "" {
		return "", nil, ErrNoScratch
	}
	out, err := os.CreateTemp(o.Scratch, "holdfast-unpacked-*.tmp")
	if errors.Is(err, os.ErrPermission) && o.Scratch != "" && !o.OnlyScratch {
		out, err = os.CreateTemp("", "holdfast-unpacked-*.tmp")
	}
	if err != nil {
		return "", nil, fmt.Errorf("unpack it: %w", err)
	}
	path, remove = unnamed(out)
	if err := copyWithin(out, r, filepath.Dir(out.Name())); err != nil {
		remove()
		return "", nil, explainDecompressError(err)
	}
	return path, remove, nil
}

// unnamed deletes the name of an open file if the system has another path to open it (Linux). So
// the file disappears however the process ends. It returns the path to use.
func unnamed(file *os.File) (path string, remove func()) {
	path = fmt.Sprintf("/proc/self/fd/%d", file.Fd())
	here, err := file.Stat()
	there, err2 := os.Stat(path)
	if err == nil && err2 == nil && os.SameFile(here, there) && os.Remove(file.Name()) == nil {
		return path, func() { _ = file.Close() }
	}
	return file.Name(), func() {
		_ = file.Close()
		_ = os.Remove(file.Name())
	}
}

// copyWithin copies r to a file in the directory dir while enough space is free.
func copyWithin(file io.Writer, r io.Reader, dir string) error {
	for written := int64(0); ; {
		n, err := io.CopyN(file, r, stepBytes)
		written += n
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, syscall.ENOSPC), err == nil && isFull(dir):
			return fmt.Errorf("%w: it has more than %d MB, and the disk of %s is nearly full. Make room there, or unpack the file on another disk and name that", ErrNoRoom, written/1e6, dir)
		case err != nil:
			return err
		}
	}
}

func isFull(dir string) bool {
	usage, err := directory.Usage(vfs.Default, dir)
	return err == nil && usage.AvailBytes < min(reserveBytes, usage.TotalBytes/20)
}

// explainDecompressError adds advice to the error about a damaged compressed file.
func explainDecompressError(err error) error {
	if errors.Is(err, decompress.ErrDamaged) {
		return fmt.Errorf("%w: it was modified or truncated; take another copy", err)
	}
	return err
}
