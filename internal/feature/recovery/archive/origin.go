package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"regexp"
	"strconv"
	"time"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// Origin says how a line, the folder with one cluster's unbroken history, has begun.
type Origin struct {
	Cluster  ident.ClusterID // 0 if it is not known
	Began    time.Time
	Revision ident.Revision // the first
	Follows  string         // the folder of the line whose data the cluster had; empty if none is known
}

// A store that was restored from an archive has these local records. They hold the folder of the line, and the revision
// in it as a decimal number.
var (
	RestoredKey         = store.LocalKey("archive-restored")
	RestoredRevisionKey = store.LocalKey("archive-restored-revision")
)

const (
	originName    = "origin"
	originMagic   = "HFORIGIN"
	originVersion = 1
	originLen     = 3 * 8 // without the folder

	// The restored revision has an object of its own, because earlier releases take a longer origin for a damaged one.
	restoredName    = "restored"
	restoredMagic   = "HFRESTOR"
	restoredVersion = 1
)

// WriteOrigin writes the origin of a new line.
func (l *Line) WriteOrigin(ctx context.Context, o Origin) error {
	var b []byte
	for _, n := range []uint64{uint64(o.Cluster), uint64(o.Began.UnixNano()), uint64(o.Revision)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	if IsLine(o.Follows) {
		b = append(b, o.Follows...)
	}
	return l.Objects().Put(ctx, l.join(originName), encodeRecord(originMagic, originVersion, b))
}

func (l *Line) readOrigin(ctx context.Context) (Origin, error) {
	b, err := l.readRecord(ctx, l.join(originName), originMagic, originVersion, originLen+16)
	if err != nil || len(b) < originLen {
		return Origin{}, err
	}
	n := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
	return Origin{Cluster: ident.ClusterID(n(0)), Began: time.Unix(0, int64(n(1))).UTC(), Revision: ident.Revision(n(2)), Follows: string(b[originLen:])}, nil
}

// WriteRestoredRevision records to which revision of the line that it follows a new line's cluster was restored.
func (l *Line) WriteRestoredRevision(ctx context.Context, revision ident.Revision) error {
	return l.Objects().Put(ctx, l.join(restoredName), encodeRecord(restoredMagic, restoredVersion, binary.BigEndian.AppendUint64(nil, uint64(revision))))
}

// RestoredRevision returns what WriteRestoredRevision has recorded, or 0.
func (l *Line) RestoredRevision(ctx context.Context) (ident.Revision, error) {
	b, err := l.readRecord(ctx, l.join(restoredName), restoredMagic, restoredVersion, 8)
	if errors.Is(err, objstore.ErrNotFound) {
		return 0, nil
	}
	if len(b) < 8 {
		return 0, err
	}
	return ident.Revision(binary.BigEndian.Uint64(b)), nil
}

var aboutCluster = regexp.MustCompile(`Holdfast cluster ([0-9a-f]{1,16}) has`)

// Cluster returns the cluster that the line's description names, or 0. It needs no key.
func (l *Line) Cluster(ctx context.Context) (ident.ClusterID, error) {
	o, err := l.guessOrigin(ctx, nil)
	return o.Cluster, err
}

// guessOrigin finds out what the files of a line say about its origin. The first releases have written no record of it.
func (l *Line) guessOrigin(ctx context.Context, files []File) (o Origin, err error) {
	text, err := l.ObjectStore.Read(ctx, l.join("about"), 0, 1<<10)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return o, err
	}
	if m := aboutCluster.FindSubmatch(text); m != nil {
		id, _ := strconv.ParseUint(string(m[1]), 16, 64) // 16 digits fit
		o.Cluster = ident.ClusterID(id)
	}
	for i, f := range sortedByEnd(files) {
		if i == 0 {
			o.Revision = f.Until.Revision
		}
		r, err := l.Open(ctx, &f)
		if err == nil {
			o.Began = r.Moments[0].Wall
			break
		}
		if _, unusable := Unusable(err); !unusable {
			return o, err
		}
	}
	return o, nil
}
