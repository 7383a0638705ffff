package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// The errors of this package.
var (
	// ErrDamaged means that a file has changed since it was written.
	ErrDamaged = errors.New("it is damaged: it was modified or truncated")
	// ErrNewer means that a file was written by a later version of this program.
	ErrNewer = errors.New("it was written by a newer version of Holdfast; use that version or a later one")
	// ErrNotBackup means that a file is not a backup.
	ErrNotBackup = errors.New("it is not a Holdfast backup")
	// ErrUnlinked means that a file does not continue the previous one in the directory.
	ErrUnlinked = errors.New("the file that it continues is missing or was replaced")
	// ErrInUse means that another run is writing into the directory.
	ErrInUse = errors.New("another backup is being written into this directory; wait until it is done")
)

const (
	magic            = "HFBACKUP"
	version          = 1 // of plain files, which older releases therefore read
	encryptedVersion = 2
	headerLen        = len(magic) + 4 + 7*8 + sha256.Size + 4
	footerLen        = 4 + 8 + sha256.Size
)

// Sum is the SHA-256 of a file, without the bytes of the sum itself.
type Sum [sha256.Size]byte

// Header is the header of a file.
type Header struct {
	Number    uint64 // one more than that of the file before; see firstNumber
	Cluster   ident.ClusterID
	BackupID  uint64         // id by which the cluster recognizes the backup
	Since     ident.Revision // the file has the changes after this revision; 0 for a full backup
	Revision  ident.Revision // the last revision in the file
	Compacted ident.Revision // the compacted revision at that time; -1 if there was no compaction
	Time      time.Time      // when the store was read, or shortly after it
	Previous  Sum            // hash of the previous file; zeros in a full backup
	Encrypted bool
}

// IsFull reports whether this is a full backup.
func (h *Header) IsFull() bool { return h.Since == 0 }

func (h *Header) encode() []byte {
	format := uint32(version)
	if h.Encrypted {
		format = encryptedVersion
	}
	b := codec.AppendUint64s(binary.BigEndian.AppendUint32([]byte(magic), format),
		h.Number, uint64(h.Cluster), h.BackupID, uint64(h.Since), uint64(h.Revision), uint64(h.Compacted), uint64(h.Time.UnixNano()))
	return codec.Seal(append(b, h.Previous[:]...))
}

// decodeHeader decodes the header of a file. It checks the version first, because the rest may differ in a later version.
func decodeHeader(b []byte) (Header, error) {
	in := codec.NewReader(b)
	fileMagic, format := string(in.Bytes(uint64(len(magic)))), in.Uint32()
	switch _, intact := codec.Unseal(b); {
	case in.Failed || fileMagic != magic:
		return Header{}, ErrNotBackup
	case format > encryptedVersion:
		return Header{}, fmt.Errorf("%w: its format is %d, this program reads 1 to %d", ErrNewer, format, encryptedVersion)
	case len(b) < headerLen || !intact:
		return Header{}, fmt.Errorf("%w: the checksum of its header does not match", ErrDamaged)
	}
	return Header{
		Number:    in.Uint64(),
		Cluster:   ident.ClusterID(in.Uint64()),
		BackupID:  in.Uint64(),
		Since:     ident.Revision(in.Uint64()),
		Revision:  ident.Revision(in.Uint64()),
		Compacted: ident.Revision(in.Uint64()),
		Time:      time.Unix(0, int64(in.Uint64())).UTC(),
		Previous:  Sum(in.Bytes(sha256.Size)),
		Encrypted: format == encryptedVersion,
	}, nil
}
