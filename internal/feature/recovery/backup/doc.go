// Package backup manages the files in a directory of backups. Full backups contain everything, and
// incremental ones contain the changes since the previous file.
//
// # Invariants
//
//	K1  A file gets its final name only when it is complete and durable. An interrupted file has a
//	    temporary name, and the next run deletes it.
//	K2  An incremental backup contains the SHA-256 of the previous file, so the files form a chain
//	    that begins with a full backup. A missing, replaced or damaged file breaks the chain, and
//	    no file after the break is ever restored.
//	K3  Only one run may write into a directory at a time.
//	K4  The files of a chain are deleted from the last to the first, so the remaining files always
//	    form a chain.
//	K5  All files of a chain are plain, or all have the same master keys. A key that is missing, wrong
//	    or out of reach never makes a file count as damaged, and never gets it deleted.
//	K6  The headers say which backup is the newest. Where they do not, no backup is chosen, and the error
//	    names the choices.
//	K7  A chain is deleted only while as many newer ones as were asked for are intact, by their SHA-256.
//
// # A file
//
// All numbers are big endian.
//
//	"HFBACKUP" | version u32 | number u64 | cluster u64 | backup ID u64 | since u64 | revision u64 | compacted u64 | time u64 |
//	SHA-256 of the file before (32) | crc32c of all this u32
//	blocks:  length u32, from 1 | method u8 | length - 1 bytes: a chunk of package snapshot; method 0 as it is, 1 zstd
//	end:     0 u32 | length of the file u64 | SHA-256 of everything before it (32)
//
// The positions of magic and version are the same in all future versions. The number is that of the file's
// name. The backup ID is the id by which the cluster recognizes the backup. The time is the client's, in nanoseconds since
// 1970. In a full backup, since is 0 and the hash of the previous file is all zeros.
//
// A plain file has version 1. An encrypted one has version 2; see encryption.go.
//
// Files that a user has compressed with gzip or zstd are read directly, with or without the usual ending of the name.
//
// # Use
//
//	d, err := backup.Open(fs, path)             chains, err := backup.List(fs, path)
//	defer d.Close()                             chain, err := backup.Latest(chains)
//	w, err := d.Create(backup.Header{…})        err = chain[0].Read(fs, path, func(chunk []byte) error { … })
//	for … { err = w.Write(chunk) }
//	file, err := w.Finish()
//
// The package has no goroutines and does not read the clock.
package backup
