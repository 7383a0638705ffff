// Package filelimit divides the process's limit of open files, so that clients cannot take those that the store needs.
package filelimit

import "holdfast/internal/lib/platform"

// Total returns the limit of open files.
func Total() int { return platform.FileLimit() }

// Reserved returns how many files are not for client connections. A quarter of them is for tables that the store reads,
// a quarter for files that keepfs holds, a sixteenth for the metrics ports, and the rest for the log and the peers.
func Reserved() int { return min(Total()/2, max(1024, Total()/16)) }

// Connections returns how many connections all client ports may have together.
func Connections() int { return min(Total()-Reserved(), 1<<16) }
