package decompress

import (
	"bytes"
	"errors"
)

// ErrFormat is the advice for a file whose content makes no sense to its reader, but may be intact.
var ErrFormat = errors.New("if it is archived, encrypted, or compressed by another program than gzip or zstd, " +
	"unpack it first")

// Extensions is a regular expression for the extensions that such programs give to files. Signatures are not among
// them.
const Extensions = `gz|zst|xz|lzma|bz2|lz4|lz|lzo|Z|sz|zip|7z|rar|tar|tgz|tzst|age|gpg|enc`

// headBytes is how much of a file isGzip and isZstd need. Snapshots, backups and text begin differently.
const headBytes = 4

func isGzip(head []byte) bool { return bytes.HasPrefix(head, []byte("\x1f\x8b")) }

// isZstd also recognises a frame to be skipped, which pzstd writes first.
func isZstd(head []byte) bool {
	return string(head) == "\x28\xb5\x2f\xfd" || len(head) == headBytes && string(head[1:]) == "\x2a\x4d\x18"
}
