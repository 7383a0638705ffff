package archive

import (
	"slices"
)

// This file decides from names alone which files to merge or remove.

// FanIn is how many files of a level are merged into one of the next.
const FanIn = 64

// maxMerge bounds the bytes of the files that are merged. Fewer are merged if they are large.
const maxMerge = 4 << 30

// newHourlySegments is how many of the newest hourly segments keep their sources.
const newHourlySegments = 2

// BaseBackups returns the base backups among files, newest first.
func BaseBackups(files []File) []File {
	bases := sortedByEnd(ofLevel(files, BaseBackup))
	slices.Reverse(bases)
	return bases
}

// Mergeable returns the oldest run of consecutive files of a level that is ready to be merged into one of the next: fanIn files,
// or fewer that reach maxMerge bytes. It returns nil if there is none. fanIn is FanIn, except in tests.
func Mergeable(files []File, level Level, fanIn int) []File {
	// The level is merged up to the end of the higher ones.
	end := EndOf(slices.DeleteFunc(segmentsOf(files), func(f File) bool { return f.Level <= level }))
	if bases := BaseBackups(files); len(bases) > 0 {
		// Start at the oldest base backup at the earliest. A segment from before it may overlap others with exact
		// times, and once merged would be read in their place.
		end = maxPosition(end, bases[len(bases)-1].End)
	}
	candidates := ofLevel(files, level)
	// A group that a gap cuts off stays as it is. What lies after the gap can be merged.
	for found := true; found; end, found = firstStartAfter(candidates, end) {
		var group []File
		for f := range continuing(candidates, end) {
			if group, end = append(group, f), f.End; len(group) == fanIn || TotalSize(group) >= maxMerge {
				break
			}
		}
		if len(group) == fanIn || len(group) > 1 && TotalSize(group) >= maxMerge {
			return group
		}
	}
	return nil
}

// firstStartAfter returns the earliest start of a file after a position.
func firstStartAfter(files []File, at Position) (begin Position, found bool) {
	for _, f := range files {
		if at.Before(f.Start) && (!found || f.Start.Before(begin)) {
			begin, found = f.Start, true
		}
	}
	return begin, found
}

// Replaced returns the segments that can be removed because a merged file of the next level covers them. The newest merged files
// do not count yet: their sources stay for a quarter of an hour or longer, for restores that began before the merge.
func Replaced(files []File, fanIn int) (replaced []File) {
	tooNew := [...]int{MergedSegment: fanIn / 4, HourlySegment: newHourlySegments}
	for level := MergedSegment; level <= HourlySegment; level++ {
		merged := sortedByEnd(ofLevel(files, level))
		merged = merged[:max(len(merged)-tooNew[level], 0)]
		for _, f := range ofLevel(files, level-1) {
			if slices.ContainsFunc(merged, func(m File) bool { return !f.Start.Before(m.Start) && !m.End.Before(f.End) }) {
				replaced = append(replaced, f)
			}
		}
	}
	return replaced
}
