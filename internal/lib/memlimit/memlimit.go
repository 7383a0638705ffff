// Package memlimit finds out how much memory the process may use: that of the machine, or the limit of its control
// group if that is less.
package memlimit

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Limit returns how many bytes the process may use, or 0 if the system does not tell.
func Limit() int64 {
	machine, _ := memlimit.FromSystem() // both return 0 with an error
	group, _ := memlimit.FromCgroup()
	return least(machine, group, uint64(memoryHigh(os.DirFS("/"))))
}

// memoryHigh returns the lowest memory.high of the process's group and the groups above it, or 0. systemd's MemoryHigh
// sets it, and the library does not read it. Above it a process is slowed down until it hardly runs.
func memoryHigh(root fs.FS) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	_, group, _ := strings.Cut(string(groups), "0::")
	var limits []uint64
	for dir := path.Join("/", strings.TrimSpace(group)); ; dir = path.Dir(dir) {
		text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", dir, "memory.high"))
		limit, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64) // 0 for "max", and without the file
		if limits = append(limits, limit); dir == "/" {
			return least(limits...)
		}
	}
}

// least returns the lowest of the limits that are not 0.
func least(limits ...uint64) (lowest int64) {
	for _, limit := range limits {
		if n := int64(min(limit, math.MaxInt64)); n > 0 && (lowest == 0 || n < lowest) {
			lowest = n
		}
	}
	return lowest
}
