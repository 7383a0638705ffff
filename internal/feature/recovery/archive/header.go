package archive

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// The errors of this package.
var (
	// ErrDamaged means that a file is not what was written.
	ErrDamaged = errors.New("it is damaged: it was modified or truncated")
	// ErrNewer means that a file was written by a later version of this program.
	ErrNewer = errors.New("it was written by a newer version of Holdfast; use that version or a later one")
)

const (
	magic                = "HFARCHIV"
	version              = 2 // of the files that are written; those of version 1 are read too. See also encryptedVersion.
	headerLen            = len(magic) + 4 + 1 + 4 + 3*8 + 4 + 4
	maxRestorePointBytes = 64 << 20 // bytes of the restore points of one file
)

// Position is a place in the history of a cluster. Both numbers only grow, so positions are ordered.
type Position struct {
	Revision ident.Revision
	Index    ident.Index // of the last log entry whose effects are included
}

// Before reports whether p is earlier than q.
func (p Position) Before(q Position) bool {
	return p.Revision < q.Revision || p.Revision == q.Revision && p.Index < q.Index
}

// maxPosition returns the later one of two positions.
func maxPosition(p, q Position) Position { return slices.MaxFunc([]Position{p, q}, Position.Compare) }

func appendPosition(dst []byte, p Position) []byte {
	return codec.AppendUint64s(dst, uint64(p.Revision), uint64(p.Index))
}

func readPosition(in *codec.Reader) Position {
	return Position{ident.Revision(in.Uint64()), ident.Index(in.Uint64())}
}

// Compare orders positions.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Revision, q.Revision), cmp.Compare(p.Index, q.Index))
}

// Level is the kind of a file.
type Level uint8

// The levels. Every FanIn files of one of the first two are merged into one of the next.
const (
	Segment       Level = iota // what has changed within a second or so
	MergedSegment              // about a minute
	HourlySegment              // about an hour
	BaseBackup                 // the whole state at one position
)

// Header is the header of a file.
type Header struct {
	Level          Level
	MachineVersion uint32   // the feature level that the cluster had enabled at the end of the file
	BackupID       uint64   // a backup ID that the cluster's log got before the end of the file
	Start          Position // the changes after this position are in the file; the zero Position in a base backup

	format uint32 // the version of the format that the file was read in
}

// RestorePoint is a position whose time is known. The store keeps no history of leases, users and roles, so the
// archive has them only as of restore points.
type RestorePoint struct {
	Time     time.Time // by the clock of the member that wrote the file
	Position Position
	Term     ident.Term // of the log entry
	// FirstRestorable is the first revision after the previous restore point that can be restored. It is the next
	// revision, unless a compaction has deleted versions before they were archived.
	FirstRestorable ident.Revision
	// UncertainSince is 0 if leases, users and roles are recorded as of exactly this position. Otherwise Position
	// has the index of a later state of them, and UncertainSince that of the last state before. If the two indexes are
	// equal, the state is that of this position, but the writer has not seen when it came about.
	UncertainSince ident.Index
}

// exact reports whether leases, users and roles are recorded as of this very position.
func (point *RestorePoint) exact() bool {
	return point.UncertainSince == 0 || point.UncertainSince == point.Position.Index
}

// encodeHeader returns the header of a file whose restore points take pointBytes.
func encodeHeader(h *Header, pointBytes int) []byte {
	b := append(binary.BigEndian.AppendUint32([]byte(magic), version), byte(h.Level))
	b = binary.BigEndian.AppendUint32(b, h.MachineVersion)
	b = appendPosition(codec.AppendUint64s(b, h.BackupID), h.Start)
	return codec.Seal(binary.BigEndian.AppendUint32(b, uint32(pointBytes)))
}

// decodeHeader decodes the header of a file, and returns it with the length of the restore points that follow it. It checks
// the version before the checksum, because a later format may differ in the rest. A version field that was itself damaged is
// recognized by the checksum, which then fits a known version.
func decodeHeader(b []byte) (h Header, pointBytes int, err error) {
	in := codec.NewReader(b)
	fileMagic, format := string(in.Bytes(uint64(len(magic)))), in.Uint32()
	switch _, intact := codec.Unseal(b); {
	case in.Failed || fileMagic != magic:
		return h, 0, fmt.Errorf("%w: its beginning is missing or wrong", ErrDamaged)
	case format < 1 || (format == encryptedVersion || format > plausibleVersion) && checksumMatchesKnownVersion(b):
		return h, 0, fmt.Errorf("%w: the version in its header is wrong", ErrDamaged)
	case format == encryptedVersion:
		return h, 0, errKeyObjectsLost
	case format > version:
		return h, 0, newerFormat(format)
	case len(b) < headerLen || !intact:
		return h, 0, fmt.Errorf("%w: the checksum of its header does not match", ErrDamaged)
	}
	h = Header{Level: Level(in.Byte()), MachineVersion: in.Uint32(), BackupID: in.Uint64(), Start: readPosition(&in), format: format}
	if pointBytes = int(in.Uint32()); h.Level > BaseBackup || pointBytes > maxRestorePointBytes {
		return h, 0, fmt.Errorf("%w: its header is inconsistent", ErrDamaged)
	}
	return h, pointBytes, nil
}

func newerFormat(format uint32) error {
	return fmt.Errorf("%w: its format is %d, this program reads 1 to %d", ErrNewer, format, encryptedVersion)
}

// plausibleVersion is the highest version that is taken for a newer format without a look at the checksum.
const plausibleVersion = 100

// checksumMatchesKnownVersion reports whether a header has the checksum that it would have with a known version.
func checksumMatchesKnownVersion(header []byte) bool {
	header = bytes.Clone(header)
	for known := uint32(1); known <= version; known++ {
		binary.BigEndian.PutUint32(header[len(magic):], known)
		if _, intact := codec.Unseal(header); intact && len(header) == headerLen {
			return true
		}
	}
	return false
}

// encodeRestorePoints returns the count, each restore point as its differences from the previous one, and a checksum.
func encodeRestorePoints(points []RestorePoint) []byte {
	b := binary.AppendUvarint(nil, uint64(len(points)))
	last := RestorePoint{Time: time.Unix(0, 0)}
	for _, point := range points {
		b = binary.AppendVarint(b, point.Time.UnixNano()-last.Time.UnixNano())
		b = binary.AppendVarint(b, int64(point.Position.Index-last.Position.Index))
		b = binary.AppendVarint(b, int64(point.Term-last.Term))
		b = binary.AppendVarint(b, int64(point.Position.Revision-last.Position.Revision))
		b = binary.AppendVarint(b, int64(point.FirstRestorable-last.Position.Revision))
		b = binary.AppendUvarint(b, uint64(point.UncertainSince))
		last = point
	}
	return codec.Seal(b)
}

// decodeRestorePoints reads what encodeRestorePoints writes, and checks that the restore points are in order.
func decodeRestorePoints(b []byte) ([]RestorePoint, error) {
	body, _ := codec.Unseal(b) // without a body, the first read fails
	in := codec.NewReader(body)
	points := make([]RestorePoint, in.Count(6))
	last, ordered := RestorePoint{Time: time.Unix(0, 0)}, true
	for i := range points {
		point := &points[i]
		point.Time = time.Unix(0, last.Time.UnixNano()+in.Varint()).UTC()
		point.Position.Index = last.Position.Index + ident.Index(in.Varint())
		point.Term = last.Term + ident.Term(in.Varint())
		point.Position.Revision = last.Position.Revision + ident.Revision(in.Varint())
		point.FirstRestorable = last.Position.Revision + ident.Revision(in.Varint())
		point.UncertainSince = ident.Index(in.Uvarint())
		ordered = ordered && point.Position.Revision >= 0 && (i == 0 || last.Position.Before(point.Position))
		last = *point
	}
	if !in.Done() || len(points) == 0 || !ordered {
		return nil, fmt.Errorf("%w: its list of timestamps is damaged", ErrDamaged)
	}
	return points, nil
}
