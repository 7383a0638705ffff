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

// Head is the header of a file.
type Header struct {
	Number    uint64 // place in the directory, from 1
	Cluster   ident.ClusterID
	BackupID  uint64         // id by which the cluster recognizes the backup
	Since     ident.Revision // the file has the changes after this revision; 0 for a full backup
	Revision  ident.Revision // the last revision in the file
	Compacted ident.Revision // the compacted revision at that time; -1 if there was no compaction
	Time      time.Time      // time of the view, or shortly after it
	Previous  Sum            // hash of the previous file; zeros in a full backup
	Encrypted bool
}

// IsFull reports whether this is a full backup.
func (h *Header) IsFull() bool { return h.Since == 0 }

func (h *Header) encode() []byte {
	b := append(make([]byte, 0, headerLen), magic...)
	if h.Encrypted {
		b = binary.BigEndian.AppendUint32(b, encryptedVersion)
	} else {
		b = binary.BigEndian.AppendUint32(b, version)
	}
	for _, v := range []uint64{h.Number, uint64(h.Cluster), h.BackupID, uint64(h.Since), uint64(h.Revision), uint64(h.Compacted), uint64(h.Time.UnixNano())} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	b = append(b, h.Previous[:]...)
	return codec.Seal(b)
}

// decodeHead decodes the header of a file. It checks the version first, because the rest may differ in a later version.
func decodeHeader(b []byte) (Header, error) {
	if len(b) < len(magic)+4 || string(b[:len(magic)]) != magic {
		return Header{}, ErrNotBackup
	}
	v := binary.BigEndian.Uint32(b[len(magic):])
	if v > encryptedVersion {
		return Header{}, fmt.Errorf("%w: its format is %d, this program reads 1 to %d", ErrNewer, v, encryptedVersion)
	}
	if len(b) < headerLen || codec.Checksum(b[:headerLen-4]) != binary.BigEndian.Uint32(b[headerLen-4:]) {
		return Header{}, fmt.Errorf("%w: the checksum of its header does not match", ErrDamaged)
	}
	u64 := func(i int) uint64 { return binary.BigEndian.Uint64(b[len(magic)+4+8*i:]) }
	h := Header{
		Number:    u64(0),
		Cluster:   ident.ClusterID(u64(1)),
		BackupID:  u64(2),
		Since:     ident.Revision(u64(3)),
		Revision:  ident.Revision(u64(4)),
		Compacted: ident.Revision(u64(5)),
		Time:      time.Unix(0, int64(u64(6))).UTC(),
		Encrypted: v == encryptedVersion,
	}
	copy(h.Previous[:], b[headerLen-4-sha256.Size:])
	return h, nil
}
