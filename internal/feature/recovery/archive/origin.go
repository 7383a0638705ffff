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

// RestoredKey is that of a local record in a store that was restored from an archive. It holds the folder of the line.
var RestoredKey = store.LocalKey("archive-restored")

const (
	originName    = "origin"
	originMagic   = "HFORIGIN"
	originVersion = 1
	originLen     = 3 * 8 // without the folder
)

// WriteOrigin writes the origin of a new line.
func (l *Line) WriteOrigin(ctx context.Context, o Origin) error {
	var b []byte
	for _, n := range []uint64{uint64(o.Cluster), uint64(o.Began.UnixNano()), uint64(o.Revision)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	if isLine(o.Follows) {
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
	return Origin{ident.ClusterID(n(0)), time.Unix(0, int64(n(1))).UTC(), ident.Revision(n(2)), string(b[originLen:])}, nil
}

var aboutCluster = regexp.MustCompile(`Holdfast cluster ([0-9a-f]{1,16}) has`)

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
