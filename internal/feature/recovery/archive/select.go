package archive

import "slices"

// This file decides from names alone which files to merge or remove. A base backup has the whole state. Other files have the
// changes between two positions (revision and log index), and are merged level by level: Part, Merged, Hour.

// FanIn is how many files of a level are merged into one of the next.
const FanIn = 64

// maxMerge bounds the bytes of the files that are merged. Fewer are merged if they are large.
const maxMerge = 4 << 30

// BaseBackups returns the base backups among files, newest first.
func BaseBackups(files []File) []File {
	bases := slices.DeleteFunc(sortedByEnd(files), func(f File) bool { return f.Level != BaseBackup })
	slices.Reverse(bases)
	return bases
}

// ChainToEnd returns the consecutive files that continue a position. complete reports that no other file ends later.
func ChainToEnd(files []File, from Position) (chain []File, complete bool) {
	chain, end := chainFrom(files, from)
	return chain, !slices.ContainsFunc(files, func(f File) bool { return end.Before(f.End) })
}

// Mergeable returns the files of a level that should be merged now, in the order in which they
// follow each other. fanIn is FanIn, except in tests.
func Mergeable(files []File, level Level, fanIn int) []File {
	var done Position // up to here the files of the level are merged
	if bases := BaseBackups(files); len(bases) > 0 {
		done = bases[len(bases)-1].End // a file that begins earlier would replace those that know the times
	}
	var single []File
	for _, f := range files {
		switch {
		case f.Level == level:
			single = append(single, f)
		case f.Level != BaseBackup && f.Level > level && done.Before(f.End):
			done = f.End
		}
	}
	for {
		var group []File
		size := int64(0)
		at := done
		for len(group) < fanIn && size < maxMerge {
			f, found := nextFile(single, at)
			if !found {
				break
			}
			group, size, at = append(group, f), size+f.Size, f.End
		}
		if len(group) == fanIn || len(group) > 1 && size >= maxMerge {
			return group
		}
		// A group that is cut off by a gap stays as it is. What lies after the gap can be merged.
		begin, found := firstStartAfter(single, at)
		if !found {
			return nil
		}
		done = begin
	}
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

// Replaced returns the files that a file of a higher level holds as well. What the newest files of that level have
// replaced stays for a quarter of an hour or longer, for restores that began before the merge.
func Replaced(files []File, fanIn int) (gone []File) {
	spared := [...]int{MergedSegment: fanIn / 4, HourlySegment: 2}
	for level := MergedSegment; level <= HourlySegment; level++ {
		var larger []File
		for _, f := range files {
			if f.Level == level {
				larger = append(larger, f)
			}
		}
		slices.SortFunc(larger, func(a, b File) int {
			if b.End.Before(a.End) {
				return -1
			}
			return 1
		})
		for _, f := range files {
			if f.Level == level-1 && slices.ContainsFunc(larger[min(spared[level], len(larger)):], func(l File) bool { return !f.Start.Before(l.Start) && !l.End.Before(f.End) }) {
				gone = append(gone, f)
			}
		}
	}
	return gone
}
