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
	magic      = "HFARCHIV"
	version    = 2 // of the files that are written; those of version 1 are read too. See also encryptedVersion.
	headLen    = len(magic) + 4 + 1 + 4 + 3*8 + 4 + 4
	maxMoments = 64 << 20 // bytes of the moments of one file
)

// Point is a position in the history of a cluster. Both numbers only grow, so points are ordered. Files of changes lie
// between two points; a base has the whole state at one.
type Point struct {
	Revision ident.Revision
	Index    ident.Index // of the last log entry whose effects are included
}

// Before reports whether p is earlier than q.
func (p Point) Before(q Point) bool {
	return p.Revision < q.Revision || p.Revision == q.Revision && p.Index < q.Index
}

// Compare orders points.
func (p Point) Compare(q Point) int {
	return cmp.Or(cmp.Compare(p.Revision, q.Revision), cmp.Compare(p.Index, q.Index))
}

// Level is the kind of a file.
type Level uint8

// The levels. Every FanIn files of one of the first two are merged into one of the next.
const (
	Part   Level = iota // what has changed within a second or so
	Merged              // about a minute
	Hour                // about an hour
	Base                // the whole state at one point
)

// Head is the header of a file.
type Head struct {
	Level          Level
	MachineVersion uint32 // the feature level that the cluster had enabled at the end of the file
	Mark           uint64 // a backup mark that the cluster's log got before the end of the file
	After          Point  // the changes after this point are in the file; the zero Point in a base

	format uint32 // the version of the format that the file was read in
}

// Moment is a point whose time is known. Leases, users and roles are recorded as of moments.
type Moment struct {
	Wall  time.Time // by the clock of the member that wrote the file
	Point Point
	Term  ident.Term // of the log entry
	// From is the first revision after the moment before that can be restored. It is that
	// moment's revision plus one, unless a compaction has deleted something meanwhile.
	From ident.Revision
	// Since is 0 if leases, users and roles are recorded as of exactly this point. Otherwise Point
	// has the index of a later one, and Since that of the last one before. If Since is the index of
	// Point, they are those of this point, but the writer has not seen when they became so.
	Since ident.Index
}

// exact reports whether leases, users and roles are recorded as of this very point.
func (m *Moment) exact() bool { return m.Since == 0 || m.Since == m.Point.Index }

func appendHead(dst []byte, h *Head, moments int) []byte {
	start := len(dst)
	dst = append(dst, magic...)
	dst = binary.BigEndian.AppendUint32(dst, version)
	dst = append(dst, byte(h.Level))
	dst = binary.BigEndian.AppendUint32(dst, h.MachineVersion)
	for _, v := range []uint64{h.Mark, uint64(h.After.Revision), uint64(h.After.Index)} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(moments))
	return codec.SealFrom(dst, start)
}

// decodeHead reads the beginning of a file. It looks at the version before the rest, since a later
// version may differ there.
func decodeHead(b []byte) (h Head, moments int, err error) {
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
	if len(b) < headLen || codec.Checksum(b[:headLen-4]) != binary.BigEndian.Uint32(b[headLen-4:]) {
		return h, 0, fmt.Errorf("%w: the checksum of its header does not match", ErrDamaged)
	}
	b = b[len(magic)+4:]
	u64 := func(i int) uint64 { return binary.BigEndian.Uint64(b[5+8*i:]) }
	h = Head{
		format:         format,
		Level:          Level(b[0]),
		MachineVersion: binary.BigEndian.Uint32(b[1:]),
		Mark:           u64(0),
		After:          Point{ident.Revision(u64(1)), ident.Index(u64(2))},
	}
	moments = int(binary.BigEndian.Uint32(b[5+3*8:]))
	if h.Level > Base || moments > maxMoments {
		return h, 0, fmt.Errorf("%w: its header is inconsistent", ErrDamaged)
	}
	return h, moments, nil
}

// plausibleVersion is the highest version that is taken for a newer format without a look at the checksum.
const plausibleVersion = 100

// checksumMatchesKnownVersion reports whether a head has the checksum that it would have with a known version.
func checksumMatchesKnownVersion(b []byte) bool {
	if len(b) < headLen {
		return false
	}
	head := bytes.Clone(b[:headLen-4])
	for known := uint32(1); known <= version; known++ {
		binary.BigEndian.PutUint32(head[len(magic):], known)
		if codec.Checksum(head) == binary.BigEndian.Uint32(b[headLen-4:]) {
			return true
		}
	}
	return false
}

// appendMoments appends the count, the moments as differences from the previous one, and a CRC-32C.
func appendMoments(dst []byte, moments []Moment) []byte {
	start := len(dst)
	dst = binary.AppendUvarint(dst, uint64(len(moments)))
	var last Moment
	wall := int64(0)
	for _, m := range moments {
		dst = binary.AppendVarint(dst, m.Wall.UnixNano()-wall)
		dst = binary.AppendVarint(dst, int64(m.Point.Index-last.Point.Index))
		dst = binary.AppendVarint(dst, int64(m.Term-last.Term))
		dst = binary.AppendVarint(dst, int64(m.Point.Revision-last.Point.Revision))
		dst = binary.AppendVarint(dst, int64(m.From-last.Point.Revision))
		dst = binary.AppendUvarint(dst, uint64(m.Since))
		last, wall = m, m.Wall.UnixNano()
	}
	return codec.SealFrom(dst, start)
}

// decodeMoments reads what appendMoments writes, and checks that the moments are in order.
func decodeMoments(b []byte) ([]Moment, error) {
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
	moments := make([]Moment, 0, count)
	var last Moment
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
		m := Moment{
			Wall:  time.Unix(0, wall).UTC(),
			Point: Point{last.Point.Revision + ident.Revision(d[3]), last.Point.Index + ident.Index(d[1])},
			Term:  last.Term + ident.Term(d[2]),
			From:  last.Point.Revision + ident.Revision(d[4]),
			Since: ident.Index(since),
		}
		if len(moments) > 0 && !last.Point.Before(m.Point) || m.Point.Revision < 0 {
			return nil, damaged
		}
		moments = append(moments, m)
		last = m
	}
	if r.Len() > 0 {
		return nil, damaged
	}
	return moments, nil
}

// ReadHead reads the head and the moments at the beginning of a file.
func ReadHead(in io.Reader) (Head, []Moment, error) {
	b := make([]byte, headLen)
	n, err := io.ReadFull(in, b)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return Head{}, nil, err
	}
	h, length, err := decodeHead(b[:n])
	if err != nil {
		return h, nil, err
	}
	if b, err = readN(in, length); err != nil {
		return h, nil, err
	}
	moments, err := decodeMoments(b)
	return h, moments, err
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
