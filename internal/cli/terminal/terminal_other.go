//go:build !linux

package terminal

import "os"

// terminalSize is only implemented on Linux.
func terminalSize(*os.File) (columns, rows int) { return 0, 0 }

// disableEcho is only implemented on Linux. On other systems, passwords must be in a flag or a variable.
func disableEcho(*os.File) (restore func(), err error) {
	return nil, errNoTerminal
}

// OnKey is only implemented on Linux.
func OnKey(*os.File, byte, func()) (stop func()) { return func() {} }
