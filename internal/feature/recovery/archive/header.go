package archive

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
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
	// ErrNotArchive means that a file is something else.
	ErrNotArchive = errors.New("it is not an archive file")
)

const (
	magic                = "HFARCHIV"
	version              = 2 // of the files that are written; those of version 1 are read too. See also encryptedVersion.
	headerLen            = len(magic) + 4 + 1 + 4 + 3*8 + 4 + 4
	maxRestorePointBytes = 64 << 20 // bytes of the restore points of one file
)

// Position is a position in the history of a cluster. Both numbers only grow, so positions are ordered. Files of changes lie
// between two positions; a base backup has the whole state at one.
type Position struct {
	Revision ident.Revision
	Index    ident.Index // of the last log entry whose effects are included
}

// Before reports whether p is earlier than q.
func (p Position) Before(q Position) bool {
	return p.Revision < q.Revision || p.Revision == q.Revision && p.Index < q.Index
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

// RestorePoint is a position whose time is known. Leases, users and roles are recorded as of restore points.
type RestorePoint struct {
	Time     time.Time // by the clock of the member that wrote the file
	Position Position
	Term     ident.Term // of the log entry
	// From is the first revision after the restore point before that can be restored. It is that
	// restore point's revision plus one, unless a compaction has deleted something meanwhile.
	FirstRestorable ident.Revision
	// Since is 0 if leases, users and roles are recorded as of exactly this position. Otherwise Position
	// has the index of a later one, and Since that of the last one before. If Since is the index of
	// Position, they are those of this position, but the writer has not seen when they became so.
	UncertainSince ident.Index
}

// exact reports whether leases, users and roles are recorded as of this very position.
func (point *RestorePoint) exact() bool {
	return point.UncertainSince == 0 || point.UncertainSince == point.Position.Index
}

func appendHeader(dst []byte, h *Header, points int) []byte {
	start := len(dst)
	dst = append(dst, magic...)
	dst = binary.BigEndian.AppendUint32(dst, version)
	dst = append(dst, byte(h.Level))
	dst = binary.BigEndian.AppendUint32(dst, h.MachineVersion)
	for _, v := range []uint64{h.BackupID, uint64(h.Start.Revision), uint64(h.Start.Index)} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(points))
	return codec.SealFrom(dst, start)
}

// decodeHeader reads the beginning of a file. It looks at the version before the rest, since a later
// version may differ there.
func decodeHeader(b []byte) (h Header, points int, err error) {
	if len(b) < len(magic)+4 || string(b[:len(magic)]) != magic {
		return h, 0, ErrNotArchive
	}
	format := binary.BigEndian.Uint32(b[len(magic):])
	if format < 1 || (format == encryptedVersion || format > plausibleVersion) && checksumMatchesKnownVersion(b) {
		return h, 0, fmt.Errorf("%w: the version in its header is wrong", ErrDamaged)
	}
	if format == encryptedVersion {
		return h, 0, errKeyObjectsLost
	}
	if format > version {
		return h, 0, fmt.Errorf("%w: its format is %d, this program reads 1 to %d", ErrNewer, format, encryptedVersion)
	}
	if len(b) < headerLen || codec.Checksum(b[:headerLen-4]) != binary.BigEndian.Uint32(b[headerLen-4:]) {
		return h, 0, fmt.Errorf("%w: the checksum of its header does not match", ErrDamaged)
	}
	b = b[len(magic)+4:]
	u64 := func(i int) uint64 { return binary.BigEndian.Uint64(b[5+8*i:]) }
	h = Header{
		format:         format,
		Level:          Level(b[0]),
		MachineVersion: binary.BigEndian.Uint32(b[1:]),
		BackupID:       u64(0),
		Start:          Position{ident.Revision(u64(1)), ident.Index(u64(2))},
	}
	points = int(binary.BigEndian.Uint32(b[5+3*8:]))
	if h.Level > BaseBackup || points > maxRestorePointBytes {
		return h, 0, fmt.Errorf("%w: its header is inconsistent", ErrDamaged)
	}
	return h, points, nil
}

// plausibleVersion is the highest version that is taken for a newer format without a look at the checksum.
const plausibleVersion = 100

// checksumMatchesKnownVersion reports whether a header has the checksum that it would have with a known version.
func checksumMatchesKnownVersion(b []byte) bool {
	if len(b) < headerLen {
		return false
	}
	head := bytes.Clone(b[:headerLen-4])
	for known := uint32(1); known <= version; known++ {
		binary.BigEndian.PutUint32(head[len(magic):], known)
		if codec.Checksum(head) == binary.BigEndian.Uint32(b[headerLen-4:]) {
			return true
		}
	}
	return false
}

// appendRestorePoints appends the count, the restore points as differences from the previous one, and a CRC-32C.
func appendRestorePoints(dst []byte, points []RestorePoint) []byte {
	start := len(dst)
	dst = binary.AppendUvarint(dst, uint64(len(points)))
	var last RestorePoint
	wall := int64(0)
	for _, point := range points {
		dst = binary.AppendVarint(dst, point.Time.UnixNano()-wall)
		dst = binary.AppendVarint(dst, int64(point.Position.Index-last.Position.Index))
		dst = binary.AppendVarint(dst, int64(point.Term-last.Term))
		dst = binary.AppendVarint(dst, int64(point.Position.Revision-last.Position.Revision))
		dst = binary.AppendVarint(dst, int64(point.FirstRestorable-last.Position.Revision))
		dst = binary.AppendUvarint(dst, uint64(point.UncertainSince))
		last, wall = point, point.Time.UnixNano()
	}
	return codec.SealFrom(dst, start)
}

// decodeRestorePoints reads what appendRestorePoints writes, and checks that the restore points are in order.
func decodeRestorePoints(b []byte) ([]RestorePoint, error) {
	damaged := fmt.Errorf("%w: its list of timestamps is damaged", ErrDamaged)
	end := len(b) - 4
	if end < 1 || codec.Checksum(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil, damaged
	}
	r := bytes.NewReader(b[:end])
	count, err := binary.ReadUvarint(r)
	if err != nil || count == 0 || count > uint64(r.Len())/6 {
		return nil, damaged
	}
	points := make([]RestorePoint, 0, count)
	var last RestorePoint
	wall := int64(0)
	for range count {
		var d [5]int64
		for i := range d {
			if d[i], err = binary.ReadVarint(r); err != nil {
				return nil, damaged
			}
		}
		since, err := binary.ReadUvarint(r)
		if err != nil {
			return nil, damaged
		}
		wall += d[0]
		point := RestorePoint{
			Time:            time.Unix(0, wall).UTC(),
			Position:        Position{last.Position.Revision + ident.Revision(d[3]), last.Position.Index + ident.Index(d[1])},
			Term:            last.Term + ident.Term(d[2]),
			FirstRestorable: last.Position.Revision + ident.Revision(d[4]),
			UncertainSince:  ident.Index(since),
		}
		if len(points) > 0 && !last.Position.Before(point.Position) || point.Position.Revision < 0 {
			return nil, damaged
		}
		points = append(points, point)
		last = point
	}
	if r.Len() > 0 {
		return nil, damaged
	}
	return points, nil
}

// readHeader reads the header and the restore points at the beginning of a file.
func readHeader(in io.Reader) (Header, []RestorePoint, error) {
	b := make([]byte, headerLen)
	n, err := io.ReadFull(in, b)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return Header{}, nil, err
	}
	h, length, err := decodeHeader(b[:n])
	if err != nil {
		return h, nil, err
	}
	if b, err = readN(in, length); err != nil {
		return h, nil, err
	}
	points, err := decodeRestorePoints(b)
	return h, points, err
}

// readN reads n bytes. It takes memory only for what is there, whatever a damaged length says.
func readN(in io.Reader, n int) ([]byte, error) {
	if n <= 1<<20 {
		b := make([]byte, n)
		_, err := io.ReadFull(in, b)
		return b, eofAsDamage(err)
	}
	var b bytes.Buffer
	_, err := io.CopyN(&b, in, int64(n))
	return b.Bytes(), eofAsDamage(err)
}

// eofAsDamage converts an early end of a file to ErrDamaged.
func eofAsDamage(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: its end is missing", ErrDamaged)
	}
	return err
}
