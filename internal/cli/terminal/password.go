package terminal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/term"
)

// ErrNoPassword means that the standard input has ended.
var ErrNoPassword = errors.New("there is no password on standard input, and no terminal to ask for one")

// AskSecret asks for a password. A terminal does not echo it. From any other input, it is the next line.
func AskSecret(stdin io.Reader, stderr io.Writer, prompt string) (string, error) {
	terminal, _ := stdin.(*os.File)
	fd := int(terminal.Fd()) // invalid if stdin is no file
	before, err := term.GetState(fd)
	if err != nil {
		return readSecret(stdin, stderr, prompt)
	}
	defer func() { _ = term.Restore(fd, before) }()
	signals := make(chan os.Signal, 1) // the default action would end the process and leave the echo off
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer signal.Stop(signals)
	var word string
	typed := make(chan struct{}) // closed when word and err are set
	go func() {
		defer close(typed)
		word, err = readHidden(terminal, stderr, prompt)
	}()
	select {
	case <-signals:
		fmt.Fprintln(stderr)
		return "", errors.New("interrupted")
	case <-typed:
		if errors.Is(err, ErrNoPassword) {
			err = errors.New("no password was typed")
		}
		return word, err
	}
}

// readSecret reads one line. It does not read further, so that the next prompt gets the next line.
func readSecret(stdin io.Reader, stderr io.Writer, prompt string) (string, error) {
	fmt.Fprint(stderr, prompt)
	defer fmt.Fprintln(stderr)
	var line []byte
	for {
		var b [1]byte
		n, err := stdin.Read(b[:])
		switch {
		case n == 1 && b[0] == '\n':
			return strings.TrimSuffix(string(line), "\r"), nil
		case n == 1:
			line = append(line, b[0])
		case errors.Is(err, io.EOF) && len(line) > 0:
			return string(line), nil
		case errors.Is(err, io.EOF):
			return "", ErrNoPassword
		case err != nil:
			return "", fmt.Errorf("read the password: %w", err)
		}
	}
}
