package archive

import (
	"context"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
)

// This file reads the times of a whole timeline. A clock may have been wrong anywhere, so no file can be left out.

func (point *RestorePoint) record(steady bool) timetext.Record {
	return timetext.Record{Time: point.Time, Revision: int64(point.Position.Revision), Index: uint64(point.Position.Index), Steady: steady}
}

func positionOf(r timetext.Record) Position {
	return Position{ident.Revision(r.Revision), ident.Index(r.Index)}
}

// searchTime returns the search for a time among all exact restore points that the usable files can restore.
func (tl *Timeline) searchTime(ctx context.Context, files []File, progress Progress, at time.Time) (*timetext.Search, error) {
	s := &timetext.Search{Time: at}
	var last RestorePoint
	for group := range slices.Chunk(slices.Concat(windowFiles(files)...), ParallelReads) {
		readers, err := tl.OpenAll(ctx, group)
		if f, unusable := UnusableFile(err); unusable {
			return tl.searchTime(ctx, Without(files, f), progress, at)
		} else if err != nil {
			return nil, err
		}
		for _, r := range readers {
			for _, point := range r.RestorePoints {
				if point.exact() && last.Position.Before(point.Position) {
					s.Add(point.record(r.Header.Level != BaseBackup && point.Term == last.Term && point.UncertainSince == 0))
					last = point
				}
			}
		}
	}
	if progress.End == last.Position {
		last.Time = progress.Time
		s.Add(last.record(true))
	}
	last.Time = last.Time.Add(ProgressInterval + progressSlack) // so long the writer may have run without a record
	s.Add(last.record(true))
	return s, nil
}
