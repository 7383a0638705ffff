package archive

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/lazy"
)

// File is a file of a timeline, as its name describes it. A segment has the changes after Start and up to End. A base
// backup has the whole state at End.
type File struct {
	Level  Level
	Start  Position // the zero Position for a base backup
	End    Position
	Unique string // differs between files that would otherwise have the same name
	Times  TimeRange
	Size   int64
}

var folders = [...]string{Segment: "parts", MergedSegment: "merged", HourlySegment: "hours", BaseBackup: "bases"}

// Folder returns the folder of a level in the folder of a timeline.
func (l Level) Folder() string { return folders[l] }

// Name returns the name of a file in the folder of its timeline. Names of a level are ordered by Start and then by End.
func (f *File) Name() string {
	return fmt.Sprintf("%s/%016x-%016x-%016x-%016x-%s", f.Level.Folder(), uint64(f.Start.Revision), uint64(f.Start.Index),
		uint64(f.End.Revision), uint64(f.End.Index), f.Unique+f.Times.suffix())
}

var (
	fileName     = lazy.Regexp(`^([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-f]{16})-([0-9a-z]+)$`)
	timelineName = lazy.Regexp(`^[0-9a-f]{16}$`)
)

// parseFile parses a name as File.Name makes it, without the folder: revision and index of the start, the same of the end, and
// the unique suffix. ok is false for any other name. Exactly the base backups start at the zero Position.
func parseFile(level Level, name string, size int64) (f File, ok bool) {
	match := fileName().FindStringSubmatch(name)
	if match == nil {
		return f, false
	}
	numbers := parseHex(match[1:5])
	f = File{Level: level, Size: size}
	f.Start = Position{ident.Revision(numbers[0]), ident.Index(numbers[1])}
	f.End = Position{ident.Revision(numbers[2]), ident.Index(numbers[3])}
	f.Unique, f.Times = cutTimeRange(match[5])
	return f, f.Start.Before(f.End) && (level == BaseBackup) == (f.Start == Position{})
}

// parseHex parses numbers of at most 16 hexadecimal digits, which a pattern has matched.
func parseHex(fields []string) []uint64 {
	n := make([]uint64, len(fields))
	for i, field := range fields {
		n[i], _ = strconv.ParseUint(field, 16, 64)
	}
	return n
}

// TimelineFolder returns the folder of a timeline that began with this backup ID.
func TimelineFolder(backupID uint64) string { return fmt.Sprintf("%016x", backupID) }

// IsTimeline reports whether a folder may hold a timeline.
func IsTimeline(name string) bool { return timelineName().MatchString(strings.TrimSuffix(name, "/")) }

// writer returns the id of the process that wrote the file.
func (f *File) writer() string { return f.Unique[:min(len(f.Unique), 16)] }

func sortedByEnd(files []File) []File {
	return slices.SortedStableFunc(slices.Values(files), func(a, b File) int { return a.End.Compare(b.End) })
}

// nextFile returns the segment with which to read on from a position: one that starts at or before it and ends after it. It
// prefers the highest level, whose merged files reach furthest. Within a level it prefers the file that ends at the lowest log
// index. A file that overlaps it was written afterwards, as by the next leader, and so has less exact times for the same changes.
func nextFile(files []File, from Position) (best File, found bool) {
	for _, f := range files {
		if f.Level == BaseBackup || from.Before(f.Start) || !from.Before(f.End) {
			continue
		}
		if !found || f.Level > best.Level || f.Level == best.Level && cmp.Or(cmp.Compare(f.End.Index, best.End.Index), f.End.Compare(best.End)) < 0 {
			best, found = f, true
		}
	}
	return best, found
}

// continuing yields the consecutive segments that continue a position, up to the first gap.
func continuing(files []File, from Position) iter.Seq[File] {
	return func(yield func(File) bool) {
		// A timeline has thousands of files, so each step looks only at those that contain its position.
		waiting := slices.DeleteFunc(segmentsOf(files), func(f File) bool { return !from.Before(f.End) })
		slices.SortStableFunc(waiting, func(a, b File) int { return a.Start.Compare(b.Start) })
		var begun []File
		for at := from; ; {
			for len(waiting) > 0 && !at.Before(waiting[0].Start) {
				begun, waiting = append(begun, waiting[0]), waiting[1:]
			}
			begun = slices.DeleteFunc(begun, func(f File) bool { return !at.Before(f.End) })
			next, found := nextFile(begun, at)
			if !found || !yield(next) {
				return
			}
			at = next.End
		}
	}
}

// Chain returns a base backup and the consecutive segments that continue it.
func Chain(files []File, base File) []File {
	return slices.AppendSeq([]File{base}, continuing(files, base.End))
}

// ofLevel returns the files of one level.
func ofLevel(files []File, level Level) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return f.Level != level })
}

// segmentsOf returns the files that are no base backups.
func segmentsOf(files []File) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return f.Level == BaseBackup })
}

// EndOf returns the furthest position at which one of the files ends.
func EndOf(files []File) (end Position) {
	for _, f := range files {
		end = maxPosition(end, f.End)
	}
	return end
}

// TotalSize returns the sum of the sizes of files.
func TotalSize(files []File) (size int64) {
	for _, f := range files {
		size += f.Size
	}
	return size
}
