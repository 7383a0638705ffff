//go:build unix && !linux

package directory

import "os"

// setOFDLock is 0 where a lock belongs to the process.
const setOFDLock = 0

// claim does nothing, because a process would lose its lock on a directory whenever it has listed or synced that.
func claim(*os.File) error { return nil }
