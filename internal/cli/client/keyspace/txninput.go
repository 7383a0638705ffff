package keyspace

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/terminal"
)

const (
	// textPerByte is how much text a byte of a request can take, as the escape \x00 does.
	textPerByte = 4
	// bytesPerLine limits the lines by the size of a request. A parsed line needs far more memory than its text.
	bytesPerLine = 16
	// pipeGrace is how long a pipe that stays open gets to deliver text after the third list. A script that writes
	// line by line needs far less.
	pipeGrace = 200 * time.Millisecond
)

// transaction is the content of the standard input.
type transaction struct {
	compares []clientv3.Cmp
	success  []clientv3.Op
	failure  []clientv3.Op
	warned   bool // a range will be deleted, and a warning was printed
}

// txnInput reads the lines of a transaction.
type txnInput struct {
	text            *bufio.Reader
	lines, maxLines int
}

// readTransaction reads the three lists from stdin, for a request of at most requestLimit bytes. It prints the title
// of each on prompts.
func readTransaction(stdin io.Reader, requestLimit int, prompts, stderr io.Writer) (*transaction, error) {
	var t transaction
	// A small limit still leaves room for the words and flags around keys and values.
	requestLimit = max(requestLimit, 1<<20)
	text := &boundedInput{in: terminal.Text(stdin), limit: textPerByte * requestLimit}
	in := &txnInput{text: bufio.NewReader(text), maxLines: requestLimit / bytesPerLine}
	fmt.Fprintln(prompts, "compares:")
	err := in.readList(func(line string) error {
		cmp, err := parseCompare(line)
		t.compares = append(t.compares, cmp)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, branch := range []struct {
		name string
		ops  *[]clientv3.Op
	}{{"success", &t.success}, {"failure", &t.failure}} {
		fmt.Fprintf(prompts, "%s requests (get, put, del):\n", branch.name)
		err := in.readList(func(line string) error {
			op, warned, err := parseRequest(line, stderr)
			t.warned = t.warned || warned
			*branch.ops = append(*branch.ops, op)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	if err := in.checkEnd(stdin); err != nil {
		return nil, err
	}
	return &t, nil
}

// readList passes each line before an empty one to item. An input that ends without an empty line
// is refused, so that no partial transaction is executed.
func (in *txnInput) readList(item func(line string) error) error {
	for {
		line, err := in.text.ReadString('\n')
		if errors.Is(err, errInputTooLarge) {
			return err
		} else if err != nil {
			return &cmdline.Error{Code: cmdline.ExitBadInput, Err: err, Hint: "The input ended within the transaction. Put an empty line after each of its three lists, the last one included."}
		}
		if in.lines++; in.lines > in.maxLines {
			return inputTooLarge(fmt.Sprint(in.maxLines, " lines"))
		}
		if line = strings.TrimSpace(line); line == "" {
			return nil
		}
		if err := item(line); err != nil {
			if _, ok := err.(*cmdline.Error); ok {
				return err
			}
			f := &cmdline.Error{Code: cmdline.ExitBadInput, Err: err}
			if strings.ContainsRune(line, 0) {
				f.Hint = "The input looks like UTF-16 without a byte-order mark. Save it as UTF-8."
			}
			return f
		}
	}
}

// checkEnd refuses anything but white space after the third list: an empty line too many moves requests out of their
// list, or out of the transaction. It reads a file to its end. It never waits for a terminal, and only briefly for a
// pipe, because a program may keep that open until it has seen the result.
func (in *txnInput) checkEnd(stdin io.Reader) error {
	if isFile(stdin) {
		return in.refuseText(in.text)
	}
	arrived, _ := in.text.Peek(in.text.Buffered()) // cannot fail
	if strings.TrimSpace(string(arrived)) != "" {
		return in.refuseText(strings.NewReader(string(arrived)))
	}
	if terminal.IsTerminal(stdin) {
		return nil
	}
	ended := make(chan error, 1)
	go func() { ended <- in.refuseText(in.text) }() // at an open pipe, it ends with the process
	select {
	case err := <-ended:
		return err
	case <-time.After(pipeGrace):
		return nil
	}
}

// isFile reports whether r has an end that a read reaches without waiting.
func isFile(r io.Reader) bool {
	if f, ok := r.(*os.File); ok {
		info, err := f.Stat()
		return err == nil && info.Mode().IsRegular()
	}
	_, inMemory := r.(io.Seeker)
	return inMemory
}

// refuseText reads the rest of the input, and fails at its first character that is not white space.
func (in *txnInput) refuseText(rest io.RuneReader) error {
	for line := in.lines + 1; ; {
		switch r, _, err := rest.ReadRune(); {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, errInputTooLarge):
			return err
		case err != nil:
			return cmdline.WithExitCode(cmdline.ExitBadInput, err)
		case r == '\n':
			line++
		case !unicode.IsSpace(r):
			return &cmdline.Error{Code: cmdline.ExitBadInput,
				Err:  fmt.Errorf("line %d comes after the transaction, whose third list ends in line %d", line, in.lines),
				Hint: "Nothing was sent. Each empty line ends a list, so look for one too many."}
		}
	}
}
