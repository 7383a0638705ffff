package main

import (
	"os"
	"runtime/debug"
	"slices"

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

// goMemory returns the memory for Go's runtime. An eighth is left for the program's code and the kernel's buffers. With
// cgo, the storage engine has its block cache and up to six memtables outside of Go's memory.
func goMemory(c *config.Config, cgo bool) int64 {
	bytes := c.MemoryBytes - c.MemoryBytes/8
	if cgo {
		bytes -= c.BlockCacheBytes + 6*c.MostMemTableBytes()
	}
	return max(bytes, c.MemoryBytes/4)
}
