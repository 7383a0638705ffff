package archive

import (
	"context"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
)

// This file searches a timeline for a time. A clock may have been wrong anywhere, so a file is left out only if the
// times in the names prove that it cannot change the result.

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
	for group := range slices.Chunk(filesToSearch(slices.Concat(windowFiles(files)...), at), ParallelReads) {
		readers, err := InParallel(group, func(f *searchedFile) (*Reader, error) { return tl.Open(ctx, &f.File) })
		if f, unusable := UnusableFile(err); unusable {
			return tl.searchTime(ctx, Without(files, f), progress, at)
		} else if err != nil {
			return nil, err
		}
		for i, r := range readers {
			for _, point := range r.RestorePoints {
				if point.exact() && maxPosition(last.Position, group[i].skippedTo).Before(point.Position) {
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

// searchedFile is a file that a search by time opens.
type searchedFile struct {
	File
	skippedTo Position // the end of the last file that was left out before it; the two may overlap
}

// filesToSearch returns those of the consecutive files that can affect the search for a time.
//
// The result of a timetext.Search depends only on the records next to the time, next to a step back of the clock, and
// at both ends. A file has none of these if the clock rises through it and both its neighbours, and the time lies
// outside all three. So the number of files grows with the jumps of the clock, and not with the age of the timeline.
func filesToSearch(chain []File, at time.Time) (searched []searchedFile) {
	var skippedTo Position
	for i, f := range chain {
		if i > 0 && i+1 < len(chain) {
			before, after := chain[i-1].Times, chain[i+1].Times
			rising := before.precedes(f.Times) && f.Times.precedes(after)
			// The search ignores small steps back, so its clock can be ahead of a record by MaxSkew.
			outside := at.Before(time.Unix(0, before.earliest)) || at.Sub(time.Unix(0, after.latest)) > timetext.MaxSkew
			if rising && outside {
				skippedTo = f.End
				continue
			}
		}
		searched = append(searched, searchedFile{f, skippedTo})
	}
	return searched
}
