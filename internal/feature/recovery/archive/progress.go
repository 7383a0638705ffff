package archive

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/lazy"
)

// Progress is a writer's record of how far a timeline has come. With it a reader notices that the last files are missing,
// and knows that an idle cluster was still running. The zero Progress means that there is none.
type Progress struct {
	End    Position  // of the last file
	Time   time.Time // when the cluster still had the state of End
	Writer string    // the beginning of File.Unique in the writer's files
}

// A writer records its progress at least once in ProgressInterval, and within ProgressDelay after its last file. A record
// may come progressSlack later than it is due.
const (
	ProgressInterval = time.Minute
	ProgressDelay    = 10 * time.Second
	progressSlack    = 5 * time.Second
)

// Range is a range of positions that can all be restored.
type Range struct{ First, Last Position }

const (
	progressFolder = "progress"
	progressMagic  = "HFPROGRS"
	rangeLen       = 4 * 8
	maxRanges      = 1024 // in one record; older ones are left out
)

var progressName = lazy.Regexp(`^([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-z]+)$`)

func (tl *Timeline) progressPath(p Progress) string {
	return tl.join(fmt.Sprintf("%s/%016x-%016x-%016x-%s", progressFolder, uint64(p.End.Revision), uint64(p.End.Index), p.Time.UnixNano(), p.Writer))
}

// WriteProgress writes a progress record, with the ranges that the timeline has had and should still have.
func (tl *Timeline) WriteProgress(ctx context.Context, p Progress, ranges []Range) error {
	var b []byte
	for _, s := range ranges[max(len(ranges)-maxRanges, 0):] {
		b = appendPosition(appendPosition(b, s.First), s.Last)
	}
	return tl.Objects().Put(ctx, tl.progressPath(p), encodeRecord(progressMagic, b))
}

// RemoveProgress removes a record that a later one has replaced.
func (tl *Timeline) RemoveProgress(ctx context.Context, p Progress) error {
	return tl.Objects().Remove(ctx, tl.progressPath(p))
}

// Probe checks that a writer can create and remove files. Readers ignore the empty file that it uses.
func (tl *Timeline) Probe(ctx context.Context, writer string) error {
	name := tl.join(progressFolder + "/probe-" + writer)
	if err := tl.ObjectStore.Put(ctx, name, nil); err != nil {
		return err
	}
	return tl.ObjectStore.Remove(ctx, name)
}

// ListProgress returns the records of how far the timeline was written, the furthest last. It reads only their names, which are
// revision-index-time-writer.
func (tl *Timeline) ListProgress(ctx context.Context) (all []Progress, err error) {
	entries, err := tl.Objects().List(ctx, tl.join(progressFolder), "")
	if err != nil {
		return nil, fmt.Errorf("list the archive: %w", err)
	}
	for _, e := range entries {
		if match := progressName().FindStringSubmatch(e.Name); match != nil {
			numbers := parseHex(match[1:4])
			all = append(all, Progress{Position{ident.Revision(numbers[0]), ident.Index(numbers[1])}, time.Unix(0, int64(numbers[2])).UTC(), match[4]})
		}
	}
	return all, nil
}

// LastProgress returns the last progress record.
func (tl *Timeline) LastProgress(ctx context.Context) (Progress, error) {
	if tl.listed != nil {
		return tl.listed.progress, nil
	}
	all, err := tl.ListProgress(ctx)
	if len(all) == 0 {
		return Progress{}, err
	}
	return all[len(all)-1], nil
}

// ExpectedRanges returns the last progress record, and the ranges that it lists as restorable. If only the ranges cannot be read, the
// record is valid despite the error.
func (tl *Timeline) ExpectedRanges(ctx context.Context) (p Progress, ranges []Range, err error) {
	for tried := (Progress{}); ; tried = p {
		if p, err = tl.LastProgress(ctx); err != nil || p == (Progress{}) {
			return p, nil, err
		}
		if ranges, err = tl.readRanges(ctx, p); !IsUnusable(err) || p == tried {
			return p, ranges, err
		}
		// The writer may have replaced the record since it was listed.
	}
}

// readRanges returns the ranges in a progress record.
func (tl *Timeline) readRanges(ctx context.Context, p Progress) (ranges []Range, err error) {
	in, err := tl.readRecord(ctx, tl.progressPath(p), progressMagic, maxRanges*rangeLen)
	for in.Left() >= rangeLen {
		ranges = append(ranges, Range{readPosition(&in), readPosition(&in)})
	}
	return ranges, err
}

// Union sorts ranges, joins those that overlap, and cuts off what lies before from.
func Union(ranges []Range, from Position) (joined []Range) {
	for _, s := range slices.SortedFunc(slices.Values(ranges), func(a, b Range) int { return a.First.Compare(b.First) }) {
		s.First = maxPosition(s.First, from)
		switch n := len(joined); {
		case s.Last.Before(s.First): // it lies wholly before from
		case n == 0 || joined[n-1].Last.Before(s.First):
			joined = append(joined, s)
		case joined[n-1].Last.Before(s.Last):
			joined[n-1].Last = s.Last
		}
	}
	return joined
}

// recordVersion is the version of all small objects: origins, progress records and key objects.
const recordVersion = 1

// encodeRecord returns the content of a small object: magic | version u32 | body | crc32c of all this u32.
func encodeRecord(magic string, body []byte) []byte {
	return codec.Seal(append(binary.BigEndian.AppendUint32([]byte(magic), recordVersion), body...))
}

// readRecord reads an object that encodeRecord has made, and returns a Reader of its body of at most limit bytes. After
// an error the Reader is empty.
func (tl *Timeline) readRecord(ctx context.Context, path, magic string, limit int) (codec.Reader, error) {
	b, err := tl.Objects().Read(ctx, path, 0, len(magic)+4+limit+4)
	b, _ = codec.Unseal(b) // if the checksum is wrong, the first read fails
	in := codec.NewReader(b)
	switch found, version := string(in.Bytes(uint64(len(magic)))), in.Uint32(); {
	case err != nil:
	case in.Failed || found != magic:
		err = ErrDamaged
	case version != recordVersion:
		err = ErrNewer
	default:
		return in, nil
	}
	return codec.Reader{}, &FileError{Path: path, Err: err}
}
