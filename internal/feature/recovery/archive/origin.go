package archive

import (
	"context"
	"errors"
	"strconv"
	"time"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/storage/store"
)

// Origin says how a timeline has begun.
type Origin struct {
	Cluster  ident.ClusterID // 0 if it is not known
	Began    time.Time
	Revision ident.Revision // the first
	Parent   string         // the folder of the timeline whose data the cluster had; empty if none is known
}

// A store that was restored from an archive has these local records. They hold the folder of the timeline, and the revision
// in it as a decimal number.
var (
	RestoredKey         = store.LocalKey("archive-restored")
	RestoredRevisionKey = store.LocalKey("archive-restored-revision")
)

const (
	originName   = "origin"
	originMagic  = "HFORIGIN"
	maxOriginLen = 3*8 + 16

	// The restored revision has an object of its own, because earlier releases take a longer origin for a damaged one.
	restoredName  = "restored"
	restoredMagic = "HFRESTOR"
)

// WriteOrigin writes the origin of a new timeline.
func (tl *Timeline) WriteOrigin(ctx context.Context, o Origin) error {
	b := codec.AppendUint64s(nil, uint64(o.Cluster), uint64(o.Began.UnixNano()), uint64(o.Revision))
	if IsTimeline(o.Parent) {
		b = append(b, o.Parent...)
	}
	return tl.Objects().Put(ctx, tl.join(originName), encodeRecord(originMagic, b))
}

// ReadOrigin returns what WriteOrigin has recorded. If the record is missing or damaged, IsUnusable holds.
func (tl *Timeline) ReadOrigin(ctx context.Context) (Origin, error) {
	in, err := tl.readRecord(ctx, tl.join(originName), originMagic, maxOriginLen)
	o := Origin{ident.ClusterID(in.Uint64()), time.Unix(0, int64(in.Uint64())).UTC(), ident.Revision(in.Uint64()), string(in.Rest())}
	if in.Failed {
		return Origin{}, err
	}
	return o, nil
}

// WriteRestoredRevision records to which revision of the parent timeline the cluster was restored.
func (tl *Timeline) WriteRestoredRevision(ctx context.Context, revision ident.Revision) error {
	return tl.Objects().Put(ctx, tl.join(restoredName), encodeRecord(restoredMagic, codec.AppendUint64s(nil, uint64(revision))))
}

// RestoredRevision returns what WriteRestoredRevision has recorded, or 0.
func (tl *Timeline) RestoredRevision(ctx context.Context) (ident.Revision, error) {
	in, err := tl.readRecord(ctx, tl.join(restoredName), restoredMagic, 8)
	if errors.Is(err, objstore.ErrNotFound) {
		return 0, nil
	}
	return ident.Revision(in.Uint64()), err
}

var aboutCluster = lazy.Regexp(`Holdfast cluster ([0-9a-f]{1,16}) has`)

// Cluster returns the cluster that the timeline's description names, or 0. It needs no key.
func (tl *Timeline) Cluster(ctx context.Context) (ident.ClusterID, error) {
	o, err := tl.guessOrigin(ctx, nil)
	return o.Cluster, err
}

// guessOrigin stands in for a missing or unreadable origin record; the first releases wrote none. It takes the cluster id from
// the text file "about", the first revision from the oldest of files, and the time from the oldest one that can be read.
func (tl *Timeline) guessOrigin(ctx context.Context, files []File) (o Origin, err error) {
	text, err := tl.ObjectStore.Read(ctx, tl.join("about"), 0, 1<<10)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return o, err
	}
	if m := aboutCluster().FindSubmatch(text); m != nil {
		id, _ := strconv.ParseUint(string(m[1]), 16, 64) // 16 digits fit
		o.Cluster = ident.ClusterID(id)
	}
	for i, f := range sortedByEnd(files) {
		if i == 0 {
			o.Revision = f.End.Revision
		}
		if r, err := tl.Open(ctx, &f); err == nil {
			o.Began = r.RestorePoints[0].Time
			break
		} else if !IsUnusable(err) {
			return o, err
		}
	}
	return o, nil
}
