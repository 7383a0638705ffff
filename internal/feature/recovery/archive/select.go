package archive

import "slices"

// This file decides from names alone which files to merge or remove. A base has the whole state. Other files have the
// changes between two points (revision and log index), and are merged level by level: Part, Merged, Hour.

// FanIn is how many files of a level are merged into one of the next.
const FanIn = 64

// maxMerge bounds the bytes of the files that are merged. Fewer are merged if they are large.
const maxMerge = 4 << 30

// Bases returns the bases among files, newest first.
func Bases(files []File) []File {
	bases := slices.DeleteFunc(sortedByEnd(files), func(f File) bool { return f.Level != Base })
	slices.Reverse(bases)
	return bases
}

// ChainToEnd returns the consecutive files that continue a point. complete reports that no other file ends later.
func ChainToEnd(files []File, from Point) (chain []File, complete bool) {
	chain, end := chainFrom(files, from)
	return chain, !slices.ContainsFunc(files, func(f File) bool { return end.Before(f.Until) })
}

// Mergeable returns the files of a level that should be merged now, in the order in which they
// follow each other. fanIn is FanIn, except in tests.
func Mergeable(files []File, level Level, fanIn int) []File {
	var done Point // up to here the files of the level are merged
	if bases := Bases(files); len(bases) > 0 {
		done = bases[len(bases)-1].Until // a file that begins earlier would replace those that know the times
	}
	var single []File
	for _, f := range files {
		switch {
		case f.Level == level:
			single = append(single, f)
		case f.Level != Base && f.Level > level && done.Before(f.Until):
			done = f.Until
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
			group, size, at = append(group, f), size+f.Size, f.Until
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

// firstStartAfter returns the earliest start of a file after a point.
func firstStartAfter(files []File, at Point) (begin Point, found bool) {
	for _, f := range files {
		if at.Before(f.After) && (!found || f.After.Before(begin)) {
			begin, found = f.After, true
		}
	}
	return begin, found
}

// Replaced returns the files that a file of a higher level holds as well. What the newest files of that level have
// replaced stays for a quarter of an hour or longer, for restores that began before the merge.
func Replaced(files []File, fanIn int) (gone []File) {
	spared := [...]int{Merged: fanIn / 4, Hour: 2}
	for level := Merged; level <= Hour; level++ {
		var larger []File
		for _, f := range files {
			if f.Level == level {
				larger = append(larger, f)
			}
		}
		slices.SortFunc(larger, func(a, b File) int {
			if b.Until.Before(a.Until) {
				return -1
			}
			return 1
		})
		for _, f := range files {
			if f.Level == level-1 && slices.ContainsFunc(larger[min(spared[level], len(larger)):], func(l File) bool { return !f.After.Before(l.After) && !l.Until.Before(f.Until) }) {
				gone = append(gone, f)
			}
		}
	}
	return gone
}
