package archive

import (
	"context"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"time"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// Progress is a writer's record of how far a timeline (the folder of one cluster's history) has come. It shows that the last files are missing, and that an idle
// cluster was still there. The zero Progress means that there is none.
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
	progressFolder  = "progress"
	progressMagic   = "HFPROGRS"
	progressVersion = 1
	rangeLen        = 4 * 8
	maxRanges       = 1024 // in one record; older ones are left out
)

var progressName = regexp.MustCompile(`^([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-z]+)$`)

func (tl *Timeline) progressPath(p Progress) string {
	return tl.join(fmt.Sprintf("%s/%016x-%016x-%016x-%s", progressFolder, uint64(p.End.Revision), uint64(p.End.Index), p.Time.UnixNano(), p.Writer))
}

// WriteProgress writes a progress record, with the ranges that the timeline has had and should still have.
func (tl *Timeline) WriteProgress(ctx context.Context, p Progress, ranges []Range) error {
	var b []byte
	for _, s := range ranges[max(len(ranges)-maxRanges, 0):] {
		for _, n := range []uint64{uint64(s.First.Revision), uint64(s.First.Index), uint64(s.Last.Revision), uint64(s.Last.Index)} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
	}
	return tl.Objects().Put(ctx, tl.progressPath(p), encodeRecord(progressMagic, progressVersion, b))
}

// RemoveProgress removes a record that a later one has replaced.
func (tl *Timeline) RemoveProgress(ctx context.Context, p Progress) error {
	return tl.Objects().Remove(ctx, tl.progressPath(p))
}

// ListProgress returns the progress records of a timeline, the last one last.
func (tl *Timeline) ListProgress(ctx context.Context) (all []Progress, err error) {
	entries, err := tl.Objects().List(ctx, tl.join(progressFolder), "")
	if err != nil {
		return nil, fmt.Errorf("list the archive: %w", err)
	}
	for _, e := range entries {
		if m := progressName.FindStringSubmatch(e.Name); m != nil {
			n := parseHex(m[1:4])
			all = append(all, Progress{Position{ident.Revision(n[0]), ident.Index(n[1])}, time.Unix(0, int64(n[2])).UTC(), m[4]})
		}
	}
	return all, nil
}

// LastProgress returns the last progress record.
func (tl *Timeline) LastProgress(ctx context.Context) (Progress, error) {
	all, err := tl.ListProgress(ctx)
	if len(all) == 0 {
		return Progress{}, err
	}
	return all[len(all)-1], nil
}

// ExpectedRanges returns the last progress record, and the ranges that it lists as restorable. If only the ranges cannot be read, the
// record is valid despite the error.
func (tl *Timeline) ExpectedRanges(ctx context.Context) (p Progress, ranges []Range, err error) {
	var b []byte
	for tried := (Progress{}); ; tried = p {
		if p, err = tl.LastProgress(ctx); err != nil || p == (Progress{}) {
			return p, nil, err
		}
		b, err = tl.readRecord(ctx, tl.progressPath(p), progressMagic, progressVersion, maxRanges*rangeLen)
		if _, unusable := UnusableFile(err); !unusable || p == tried { // otherwise the writer may have replaced it meanwhile
			break
		}
	}
	for ; len(b) >= rangeLen; b = b[rangeLen:] {
		n := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
		ranges = append(ranges, Range{Position{ident.Revision(n(0)), ident.Index(n(1))}, Position{ident.Revision(n(2)), ident.Index(n(3))}})
	}
	return p, ranges, err
}

// checkEarlierProgress reads the records before the last one, and passes each result to record. An earlier writer's record stays
// until maintenance removes it, and takes the place of the last one if that is lost.
func (tl *Timeline) checkEarlierProgress(ctx context.Context, record func(error) error) error {
	all, err := tl.ListProgress(ctx)
	for i := 0; i < len(all)-1 && err == nil; i++ {
		_, err = tl.readRecord(ctx, tl.progressPath(all[i]), progressMagic, progressVersion, maxRanges*rangeLen)
		err = record(err)
	}
	return err
}

// Union returns ranges in order, with those that overlap joined, and without what lies before a position.
func Union(ranges []Range, from Position) (joined []Range) {
	for _, s := range slices.SortedFunc(slices.Values(ranges), func(a, b Range) int { return a.First.Compare(b.First) }) {
		if s.First.Before(from) {
			s.First = from
		}
		switch n := len(joined); {
		case s.Last.Before(s.First):
		case n == 0 || joined[n-1].Last.Before(s.First):
			joined = append(joined, s)
		case joined[n-1].Last.Before(s.Last):
			joined[n-1].Last = s.Last
		}
	}
	return joined
}

// encodeRecord returns the content of a small object: magic | version u32 | body | crc32c of all this u32.
func encodeRecord(magic string, version uint32, body []byte) []byte {
	b := append(binary.BigEndian.AppendUint32([]byte(magic), version), body...)
	return codec.Seal(b)
}

// readRecord reads an object that encodeRecord has made, and returns its body of at most limit bytes.
func (tl *Timeline) readRecord(ctx context.Context, path, magic string, version uint32, limit int) ([]byte, error) {
	head := len(magic) + 4
	b, err := tl.Objects().Read(ctx, path, 0, head+limit+4)
	switch end := len(b) - 4; {
	case err != nil:
	case end < head || string(b[:len(magic)]) != magic || codec.Checksum(b[:end]) != binary.BigEndian.Uint32(b[end:]):
		err = ErrDamaged
	case binary.BigEndian.Uint32(b[len(magic):]) != version:
		err = ErrNewer
	default:
		return b[head:end], nil
	}
	return nil, &FileError{Path: path, Err: err}
}
