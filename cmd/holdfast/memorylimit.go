package main

import (
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"holdfast/internal/config"
)

// limitMemory tells Go's runtime how much memory it may use, so that it collects garbage before the system kills the
// process. It does nothing if the environment has GOMEMLIMIT, or if the memory is unknown.
func limitMemory(c *config.Config) {
	if os.Getenv("GOMEMLIMIT") != "" || c.MemoryBytes == 0 {
		return
	}
	debug.SetMemoryLimit(goMemory(c, builtWithCgo()))
}

func builtWithCgo() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"})
}

// Settings of the C library, from which the storage engine allocates in a build with cgo.
const (
	// Huge pages save processor time for the memtables. Go's own heap follows the system's setting.
	hugeTunable = "glibc.malloc.hugetlb=1"
	// Large blocks return to the system when they are freed. Otherwise the library keeps up to 200 MiB
	// of them after bursts of large puts, outside of Go's limit.
	unmapTunable = "glibc.malloc.mmap_threshold=262144"
)

// mallocTunables returns the value of GLIBC_TUNABLES for a member, or "".
func mallocTunables(c *config.Config, cgo bool) string {
	var tunables []string
	if c.HugePages {
		tunables = append(tunables, hugeTunable)
	}
	if cgo && c.LittleMemory() {
		tunables = append(tunables, unmapTunable)
	}
	return strings.Join(tunables, ":")
}

// goMemory returns the memory for Go's runtime. An eighth is left for the program's code and the kernel's buffers. With
// cgo, the storage engine has its block cache and up to six memtables outside of Go's memory.
func goMemory(c *config.Config, cgo bool) int64 {
	bytes := c.MemoryBytes - c.MemoryBytes/8
	if cgo {
		bytes -= c.BlockCacheBytes + 6*c.MostMemTableBytes()
	}
	return max(bytes, c.MemoryBytes/4)
}
