package terminal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/term"

	"holdfast/internal/lib/charset"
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

// readSecret prints the prompt, and reads one line.
func readSecret(stdin io.Reader, stderr io.Writer, prompt string) (string, error) {
	fmt.Fprint(stderr, prompt)
	defer fmt.Fprintln(stderr)
	return ReadPasswordLine(stdin)
}

// ReadPasswordLine reads one line. It reads no byte further, because the rest is for the next prompt or the command.
func ReadPasswordLine(stdin io.Reader) (string, error) {
	var line []byte
	for !bytes.HasSuffix(charset.Decode(line), []byte("\n")) && len(line) <= charset.MaxPasswordBytes {
		var b [1]byte
		_, err := io.ReadFull(stdin, b[:])
		if errors.Is(err, io.EOF) && len(line) > 0 {
			break
		} else if errors.Is(err, io.EOF) {
			return "", ErrNoPassword
		} else if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		line = append(line, b[0])
	}
	password, err := charset.ReadPassword(bytes.NewReader(line))
	if err == nil && strings.Contains(password, "\x00") { // only the first line of UTF-16 has the mark
		return "", errors.New("the password has a zero byte: give the input as UTF-8")
	}
	return password, err
}
