//go:build unix && !linux

package directory

// setOFDLock is 0 where a lock belongs to the process.
const setOFDLock = 0
