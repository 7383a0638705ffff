package decompress

import (
	"errors"
	"fmt"
	"strings"
)

// ErrFormat means that a file is in an unsupported format. The error names the format and how to unpack it.
var ErrFormat = errors.New("unpack it first")

// format is a compression, archive or encryption format that is recognised by its magic bytes.
type format struct {
	magic         string
	offset        int    // offset of magic
	description   string // "it is …"
	unpackCommand string // the command that unpacks it, without the file name; empty if Reader supports the format
}

const gzipMagic = "\x1f\x8b"

// The common formats. Snapshots and backups begin with zeros (bbolt) or their own magic, so two bytes are
// enough to tell them from these.
var formats = []format{
	{gzipMagic, 0, "packed by gzip", ""},
	{"\x28\xb5\x2f\xfd", 0, "packed by zstd", ""},
	{"\x2a\x4d\x18", 1, "packed by zstd", ""}, // a frame to be skipped, as pzstd writes first
	{"\xfd7zXZ\x00", 0, "packed by xz", "xz -dk"},
	{"\x5d\x00\x00", 0, "packed by lzma", "xz -dk"},
	{"BZh", 0, "packed by bzip2", "bzip2 -dk"},
	{"\x04\x22\x4d\x18", 0, "packed by lz4", "lz4 -d"},
	{"\x02\x21\x4c\x18", 0, "packed by lz4", "lz4 -d"},
	{"LZIP", 0, "packed by lzip", "lzip -dk"},
	{"\x89LZO\x00", 0, "packed by lzop", "lzop -d"},
	{"\x1f\x9d", 0, "packed by compress", "gzip -dk"},
	{"\xff\x06\x00\x00sNaPpY", 0, "packed by snappy", "snzip -dk"},
	{"PK\x03\x04", 0, "a zip archive", "unzip"},
	{"7z\xbc\xaf\x27\x1c", 0, "a 7-Zip archive", "7z x"},
	{"Rar!\x1a\x07", 0, "a RAR archive", "unrar x"},
	{"ustar\x00", 257, "a tar archive", "tar -xf"},   // with the zero, which no text has
	{"ustar  \x00", 257, "a tar archive", "tar -xf"}, // of GNU
	{"age-encryption.org/", 0, "encrypted by age", "age -d"},
	{"-----BEGIN AGE ENCRYPTED FILE", 0, "encrypted by age", "age -d"},
	{"-----BEGIN PGP MESSAGE", 0, "encrypted by gpg", "gpg -d"},
	{"\x8c\x0d\x04", 0, "encrypted by gpg", "gpg -d"},
	{"\x85\x01\x0c\x03", 0, "encrypted by gpg", "gpg -d"},
	{"\x85\x02\x0c\x03", 0, "encrypted by gpg", "gpg -d"},
	{"Salted__", 0, "encrypted by openssl", "openssl enc -d -in"},
}

// Extensions is a regular expression for the file name extensions of these formats. Signatures are not among them.
const Extensions = `gz|zst|xz|lzma|bz2|lz4|lz|lzo|Z|sz|zip|7z|rar|tar|tgz|tzst|age|gpg|enc`

// headBytes is how much of a file is read to detect its format.
const headBytes = 512

// detect returns the format of a file that begins with head, or nil.
func detect(head []byte) *format {
	for i := range formats {
		if f := &formats[i]; len(head) > f.offset && strings.HasPrefix(string(head[f.offset:]), f.magic) {
			return f
		}
	}
	return nil
}

// formatError returns the error for the file name in the unsupported format f, with advice on how to unpack it. outer
// is the gzip or zstd layer around it, or nil. tar removes that layer by itself.
func formatError(name string, outer, f *format) error {
	switch {
	case outer == nil:
		return fmt.Errorf("it is %s, which Holdfast does not read: %w, with \"%s %s\", and use the result", f.description, ErrFormat, f.unpackCommand, name)
	case strings.HasPrefix(f.unpackCommand, "tar"):
		return fmt.Errorf("it is %s, %s: %w, with \"%s %s\", and use the result", f.description, outer.description, ErrFormat, f.unpackCommand, name)
	}
	return fmt.Errorf("it is %s, and its content is again %s: %w until nothing is packed, and use the result", outer.description, f.description, ErrFormat)
}
