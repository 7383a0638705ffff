package auditlog

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/internal/lib/lazy"
)

// logrotateSuffix matches what logrotate appends to the name of a file: a number or a date.
var logrotateSuffix = lazy.Regexp(`(\.\d{1,4}|[-.]\d{4}-?\d\d-?\d\d[-_T\d]*)(\.gz)?$`)

// rotatedSuffix matches the end of the name of a file that a member has rotated.
var rotatedSuffix = lazy.Regexp(`-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}(\.[^./]*)?(\.gz)?$`)

// IsRotated reports whether a name is that of a rotated file.
func IsRotated(name string) bool {
	return logrotateSuffix().MatchString(name) || rotatedSuffix().MatchString(name)
}

// Files returns the names of the audit file at path and of the rotated files beside it, oldest first. A member's rotated files
// have the time in their names. logrotate's names do not give the order, so if there are any, all files are sorted by the number
// of their first line.
func Files(path string) ([]string, error) {
	path = filepath.Clean(path)
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	var files []string
	first := map[string]uint64{} // the number of a file's first line
	for _, e := range entries {  // in the order of their names, which is that of time for a member's files
		name := filepath.Join(filepath.Dir(path), e.Name())
		unpacked, packed := strings.CutSuffix(name, ".gz")
		if _, both := slices.BinarySearch(files, unpacked); packed && both && !firstLinesDiffer(name, unpacked) {
			continue // it is being compressed
		}
		if _, ownRotation := rotationTime(path, name, time.UTC); ownRotation {
			files = append(files, name)
		} else if suffix, ok := strings.CutPrefix(name, path); ok && suffix != "" && logrotateSuffix().FindString(suffix) == suffix {
			if l, err := firstLine(name); l.Line > 0 || err != nil { // logrotate rotates empty files, too
				files, first[name] = append(files, name), l.Line
			}
		}
	}
	if len(first) > 0 {
		for _, name := range files {
			if _, read := first[name]; !read {
				l, _ := firstLine(name) // whoever reads the file gets the error
				first[name] = l.Line
			}
		}
		slices.SortStableFunc(files, func(a, b string) int { return cmp.Compare(first[a], first[b]) })
	}
	if _, err := os.Stat(path); err == nil {
		files = append(files, path)
	}
	return files, nil
}

// firstLinesDiffer reports whether two files begin with different lines. When compress is switched on, logrotate leaves the uncompressed files,
// and gives their numbers to compressed ones.
func firstLinesDiffer(one, other string) bool {
	a, errA := firstLine(one)
	b, errB := firstLine(other)
	return errA == nil && errB == nil && a.Line > 0 && a.Line != b.Line
}
