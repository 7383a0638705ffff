package archive

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/feature/recovery/objstore"
)

// A bucket with versioning keeps a delete marker for each segment that a merge has replaced, up to 600,000 in a week.
// A list from the beginning of the folder steps over all of them, which can take minutes.

// Files returns all files of the timeline, level by level. In a bucket NeededFiles can be much faster.
func (tl *Timeline) Files(ctx context.Context) ([]File, error) {
	if tl.listed != nil && tl.listed.from == (Position{}) {
		return slices.Clone(tl.listed.files), nil
	}
	return tl.filesFrom(ctx, Position{})
}

// NeededFiles is Files without old segments that hourly ones cover, or that lie before all base backups. While the
// files are intact, it has the same recovery windows as Files, and leads through the same files to each state.
func (tl *Timeline) NeededFiles(ctx context.Context) ([]File, error) {
	files, _, err := tl.neededFiles(ctx)
	return files, err
}

// neededFiles also returns the position from which the small segments were listed. It is zero if all were.
func (tl *Timeline) neededFiles(ctx context.Context) (files []File, from Position, err error) {
	if tl.listed != nil {
		return slices.Clone(tl.listed.files), tl.listed.from, nil
	}
	hourly, err := tl.FilesAfter(ctx, HourlySegment, File{})
	if err != nil {
		return nil, from, err
	}
	if len(hourly) > newHourlySegments {
		bases, err := tl.FilesAfter(ctx, BaseBackup, File{})
		if err != nil {
			return nil, from, err
		}
		from = replacedBefore(append(hourly, bases...))
	}
	files, err = tl.filesFrom(ctx, from)
	return files, from, err
}

// replacedBefore returns a position up to which hourly segments continue the oldest base backup without a gap, and have
// been there long enough for their sources to be removed. It returns the zero Position if there is none.
func replacedBefore(files []File) Position {
	bases := BaseBackups(files)
	if len(bases) == 0 {
		return Position{}
	}
	chain := slices.Collect(continuing(ofLevel(files, HourlySegment), bases[len(bases)-1].End))
	if len(chain) <= newHourlySegments {
		return Position{}
	}
	return chain[len(chain)-newHourlySegments].Start
}

// filesFrom returns the base backups, the hourly segments, and the other segments that start at a position or later.
func (tl *Timeline) filesFrom(ctx context.Context, from Position) (files []File, err error) {
	ctx = objstore.WithSlowLists(ctx)
	// A merge writes the new file before it removes the old ones. In the order of the levels, a list
	// that is made meanwhile has the one or the others.
	for level := Segment; level <= BaseBackup; level++ {
		var before File
		if level < HourlySegment {
			before = File{Start: from, End: from} // its name precedes all that start there
		}
		some, err := tl.FilesAfter(ctx, level, before)
		if err != nil {
			return nil, err
		}
		files = append(files, some...)
	}
	return files, nil
}

// FilesAfter returns the files of a level whose names come after that of a file; the zero File stands
// for the beginning. It costs much less than Files if few have come since.
func (tl *Timeline) FilesAfter(ctx context.Context, level Level, last File) ([]File, error) {
	after := ""
	if last != (File{}) {
		after = strings.TrimPrefix(last.Name(), last.Level.Folder()+"/")
	}
	entries, err := tl.Objects().List(ctx, tl.join(level.Folder()), after)
	if err != nil {
		return nil, fmt.Errorf("list the archive: %w", err)
	}
	var files []File
	for _, e := range entries {
		if f, ok := parseFile(level, e.Name, e.Size); ok && !e.Folder {
			files = append(files, f)
		}
	}
	return files, nil
}
