//go:build !linux

package terminal

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/term"
)

// readHidden asks for a line, which the terminal does not echo.
func readHidden(f *os.File, stderr io.Writer, prompt string) (string, error) {
	fmt.Fprint(stderr, prompt)
	defer fmt.Fprintln(stderr)
	line, err := term.ReadPassword(int(f.Fd()))
	return string(line), err
}

// OnKey is only implemented on Linux.
func OnKey(*os.File, byte, func()) (stop func()) { return func() {} }
