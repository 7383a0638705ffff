// Package memlimit finds out how much memory the process may use: that of the machine, or the limit
// of its control group if that is less. It reads both versions of Linux's control groups.
//
// Invariants:
//
//	Y1  The limits of the groups above the process's own count too, as far as they are visible.
//	Y2  A file that is missing or cannot be understood sets no limit.
//
// Use:
//
//	bytes := memlimit.Limit()
package memlimit

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Limit returns how many bytes the process may use, or 0 if the system does not tell.
func Limit() int64 { return limitIn(os.DirFS("/")) }

// limitIn returns the lowest of the machine's memory and the limits of the process's cgroups and their
// parents, or 0 if none can be read.
func limitIn(root fs.FS) (least int64) {
	read := func(name string) string {
		content, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/")) // a missing file sets no limit (Y2)
		return string(content)
	}
	lower := func(n int64) {
		if n > 0 && (least == 0 || n < least) {
			least = n
		}
	}
	lower(numberAfter(read("/proc/meminfo"), "MemTotal:") << 10)
	for _, g := range groups(read("/proc/self/cgroup"), read("/proc/self/mountinfo")) {
		if g.version == 1 {
			lower(numberAfter(read(path.Join(g.mount, g.path, "memory.stat")), "hierarchical_memory_limit"))
		}
		for dir := g.path; ; dir = path.Dir(dir) {
			for _, name := range limitFiles[g.version] {
				lower(numberAfter(read(path.Join(g.mount, dir, name)), ""))
			}
			if dir == "/" {
				break
			}
		}
	}
	return least
}

// limitFiles are the files with limits, by version. Above memory.high a process is slowed down until it hardly runs.
var limitFiles = map[int][]string{1: {"memory.limit_in_bytes"}, 2: {"memory.max", "memory.high"}}

// group is a control group of the process that can limit memory.
type group struct {
	version int
	mount   string // the mount point of its hierarchy
	path    string // below mount; begins with a slash
}

// groups returns the process's cgroups that can limit memory, from the contents of /proc/self/cgroup
// (id:controllers:path, with id 0 for version 2) and /proc/self/mountinfo (root and mount point in fields 4 and 5;
// after " - " type, source and options). See proc(5) and cgroups(7).
func groups(cgroup, mountinfo string) (found []group) {
	pathByVersion := map[int]string{}
	for line := range strings.Lines(cgroup) {
		switch f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); {
		case len(f) < 3:
		case f[0] == "0":
			pathByVersion[2] = f[2]
		case hasMemory(f[1]):
			pathByVersion[1] = f[2]
		}
	}
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(system) < 3 {
			continue
		}
		g := group{mount: unescape.Replace(mount[4])}
		switch {
		case system[0] == "cgroup2":
			g.version = 2
		case system[0] == "cgroup" && hasMemory(system[2]):
			g.version = 1
		}
		// A container often sees only a part of the hierarchy, whose root is in the fourth field.
		below, ok := strings.CutPrefix(pathByVersion[g.version]+"/", strings.TrimSuffix(unescape.Replace(mount[3]), "/")+"/")
		if ok && pathByVersion[g.version] != "" {
			g.path = path.Clean("/" + below)
			found = append(found, g)
		}
	}
	return found
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

func hasMemory(controllers string) bool {
	return slices.Contains(strings.Split(controllers, ","), "memory")
}

// unlimited is less than the number by which version 1 says that there is no limit. Version 2 says "max".
const unlimited = 1 << 53

// numberAfter returns the number that follows label in text, or 0.
func numberAfter(text, label string) int64 {
	_, rest, _ := strings.Cut(text, label)
	for field := range strings.FieldsSeq(rest) {
		if n, err := strconv.ParseInt(field, 10, 64); err == nil && n < unlimited {
			return n
		}
		break
	}
	return 0
}
