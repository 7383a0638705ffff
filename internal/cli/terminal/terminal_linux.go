package terminal

import (
	"bytes"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// readHidden turns the terminal's echo off, and asks for a line. Unlike term.ReadPassword, it turns the echo off before
// the prompt appears, which matters when a program types the password, and it ends at Ctrl-D.
func readHidden(f *os.File, stderr io.Writer, prompt string) (string, error) {
	hidden, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	if err != nil {
		return "", err
	}
	hidden.Lflag &^= unix.ECHO
	hidden.Lflag |= unix.ICANON | unix.ISIG
	if err := unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, hidden); err != nil {
		return "", err
	}
	return readSecret(f, stderr, prompt)
}

// OnKey calls pressed when key is typed at the terminal f, without Enter and without an echo. stop restores the
// terminal. It does nothing if f is no terminal, or if the process runs in the background.
func OnKey(f *os.File, key byte, pressed func()) (stop func()) {
	fd := int(f.Fd())
	before, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if group, noGroup := unix.IoctlGetInt(fd, unix.TIOCGPGRP); err != nil || noGroup == nil && group != unix.Getpgrp() {
		return func() {}
	}
	raw := *before
	raw.Lflag &^= unix.ECHO | unix.ICANON
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 0, 1 // a read returns after 100 ms, so that stop can end the goroutine
	if unix.IoctlSetTermios(fd, unix.TCSETS, &raw) != nil {
		return func() {}
	}
	var stopped atomic.Bool
	var reader sync.WaitGroup
	reader.Go(func() {
		typed := make([]byte, 64)
		for !stopped.Load() {
			n, err := unix.Read(fd, typed)
			if _, gone := unix.IoctlGetTermios(fd, unix.TCGETS); gone != nil || err != nil && err != unix.EINTR {
				return
			}
			if n > 0 && bytes.IndexByte(typed[:n], key) >= 0 {
				pressed()
			}
		}
	})
	return func() {
		stopped.Store(true)
		_ = unix.IoctlSetTermios(fd, unix.TCSETS, &raw) // a shell may have changed the settings while the process was suspended
		reader.Wait()
		_ = unix.IoctlSetTermios(fd, unix.TCSETS, before)
	}
}
