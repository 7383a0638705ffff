//go:build !linux

package daemon

// isTmpfs is false, because only Linux counts such files against a limit of memory.
func isTmpfs(string) bool { return false }
