// Package mounts finds out whether a path lies below a mount point whose disk is not mounted.
package mounts

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	// Fstab is the table of what should be mounted.
	Fstab = "/etc/fstab"
	// mountInfo is the table of what is mounted. proc_pid_mountinfo(5) describes it.
	mountInfo = "/proc/self/mountinfo"
)

// Missing returns the mount point whose disk should hold the directory at path, but is not mounted. It returns "" if
// there is none, and on systems without the two tables. The directory need not exist.
func Missing(path string) string { return MissingAmong(path, listedPoints(Fstab)) }

// MissingAmong is Missing for other mount points than those of Fstab.
func MissingAmong(path string, wanted []string) string { return missingMount(path, wanted, mountInfo) }

// Holding returns the mount points that path relies on: the one above it and, if that is a folder bound from another
// place, the one above that place. It returns none on a system that does not tell.
func Holding(path string) []string {
	points := []string{holding(path, mountInfo), holding(origin(path, mountInfo), mountInfo)}
	return slices.DeleteFunc(slices.Compact(points), func(point string) bool { return point == "" })
}

// origin returns the place from which path was bound, or else path. A folder below an empty mount point can be bound
// like any other, and then looks like a disk.
func origin(path, presentTable string) string {
	point := holding(path, presentTable)
	all := presentMounts(presentTable)
	var bound, whole mount
	for _, m := range all {
		if m.point == point { // the last one covers the others
			bound = m
		}
	}
	whole = bound
	for _, m := range all {
		if m.device == bound.device && len(m.root) < len(whole.root) && isBelow(bound.root, m.root) {
			whole = m
		}
	}
	absolute, err := filepath.Abs(path)
	if err != nil || whole == bound {
		return path
	}
	return filepath.Join(whole.point, strings.TrimPrefix(bound.root, whole.root),
		strings.TrimPrefix(resolve(absolute), point))
}

func holding(path, presentTable string) (present string) {
	path, err := filepath.Abs(path)
	if err != nil {
		return ""
	}
	path = resolve(path) // the kernel's table has no links
	for _, point := range presentPoints(presentTable) {
		if isBelow(path, point) && len(point) > len(present) {
			present = point
		}
	}
	return present
}

func missingMount(path string, wanted []string, presentTable string) string {
	return cmp.Or(missingAbove(path, wanted, presentTable), missingAbove(origin(path, presentTable), wanted, presentTable))
}

func missingAbove(path string, wanted []string, presentTable string) (missing string) {
	typed, err := filepath.Abs(path)
	path = resolve(typed)
	present := holding(path, presentTable)
	if err != nil || present == "" {
		return ""
	}
	mounted := presentPoints(presentTable)
	for _, point := range wanted {
		// Only points that lead above the path are looked up, because any other may belong to a share that hangs.
		if !isBelow(path, point) && !isBelow(typed, point) && !isBelow(path, linkTarget(point, mounted)) {
			continue
		}
		// A disk that is mounted further down holds the directory, whatever is missing above it.
		if target := resolve(point); isBelow(path, target) && len(target) > len(present) {
			missing = point
		}
	}
	return missing
}

// linkTarget returns where a mount point leads if it is a symbolic link on the root disk, and otherwise the point.
func linkTarget(point string, mounted []string) string {
	if slices.ContainsFunc(mounted, func(other string) bool { return other != "/" && isBelow(point, other) }) {
		return point
	}
	return followOnce(point)
}

// maxDanglingLinks ends the walk through links that form a loop.
const maxDanglingLinks = 10

// resolve follows the links in an absolute path. That includes those whose target does not exist, because a link to a
// folder on a disk looks like that while the disk is not mounted.
func resolve(path string) string { return resolveAtMost(path, maxDanglingLinks) }

func resolveAtMost(path string, danglingLinks int) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	parent := filepath.Dir(path)
	if parent == path {
		return path
	}
	path = filepath.Join(resolveAtMost(parent, danglingLinks), filepath.Base(path))
	if target := followOnce(path); target != path && danglingLinks > 0 {
		return resolveAtMost(target, danglingLinks-1)
	}
	return path
}

// followOnce returns the absolute target of a symbolic link, and any other path as it is.
func followOnce(path string) string {
	target, err := os.Readlink(path)
	if err != nil {
		return path
	} else if filepath.IsAbs(target) {
		return filepath.Clean(target)
	}
	return filepath.Join(filepath.Dir(path), target)
}

// listedPoints returns the mount points of a table in the format of fstab(5). A folder that is bound onto itself, to
// get other options, is no disk.
func listedPoints(table string) (points []string) {
	for _, fields := range rows(table, 2) {
		if filepath.IsAbs(fields[1]) && filepath.Clean(fields[0]) != filepath.Clean(fields[1]) {
			points = append(points, fields[1])
		}
	}
	return points
}

// mount is a line of mountInfo: the folder root of a device appears at point.
type mount struct{ id, parent, device, root, point string }

// presentMounts returns the mounts of a table in the format of mountInfo. It leaves out a folder that is bound
// onto itself, as by ReadWritePaths= of systemd: that looks mounted, but is on the same disk as before.
func presentMounts(table string) []mount {
	var all []mount
	byID := map[string]mount{}
	for _, fields := range rows(table, 5) {
		m := mount{fields[0], fields[1], fields[2], fields[3], fields[4]}
		all, byID[m.id] = append(all, m), m
	}
	return slices.DeleteFunc(all, func(m mount) bool {
		below, known := byID[m.parent]
		hidden := filepath.Join(below.root, strings.TrimPrefix(m.point, below.point)) // the folder that m covers
		return known && m.parent != m.id && m.device == below.device && m.root == hidden
	})
}

// presentPoints returns the points of presentMounts.
func presentPoints(table string) (points []string) {
	for _, m := range presentMounts(table) {
		points = append(points, m.point)
	}
	return points
}

// rows returns the first columns of each line of a table that has as many, and is no comment.
func rows(table string, columns int) (all [][]string) {
	text, _ := os.ReadFile(table) // a container often has none
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < columns || strings.HasPrefix(fields[0], "#") {
			continue
		}
		for i, field := range fields[:columns] {
			if unescaped, err := strconv.Unquote(`"` + field + `"`); err == nil { // a space is \040
				fields[i] = unescaped
			}
		}
		all = append(all, fields[:columns])
	}
	return all
}

// isBelow reports whether path is dir or lies in it.
func isBelow(path, dir string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}
