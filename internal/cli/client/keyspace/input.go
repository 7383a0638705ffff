package keyspace

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"holdfast/internal/cli/cmdline"
)

// errInputTooLarge ends the reading of an input that no request can carry.
var errInputTooLarge = errors.New("the standard input is too large")

// boundedInput fails as soon as more than limit bytes have arrived, so that a wrong file costs neither time nor memory.
type boundedInput struct {
	in          io.Reader
	limit, read int
}

// Read implements io.Reader.
func (b *boundedInput) Read(p []byte) (int, error) {
	n, err := b.in.Read(p)
	if b.read += n; b.read > b.limit {
		return 0, inputTooLarge(fmt.Sprint(b.limit, " bytes"))
	}
	return n, err
}

// inputTooLarge returns the error for an input above a limit. Its exit code is that of a request that is too large.
func inputTooLarge(limit string) error {
	return &cmdline.Error{Code: cmdline.ExitFailed, Err: fmt.Errorf("%w: it has more than %s", errInputTooLarge, limit),
		Hint: "Nothing was sent. The limit follows from --max-request-bytes, and the members have such a flag too."}
}

// maxWatchLine limits a line of an interactive watch. It is enough for two keys of the largest usual request.
const maxWatchLine = 4 << 20

// readLine returns the next line with its line break. It refuses one that is longer than limit.
func readLine(in *bufio.Reader, limit int) (string, error) {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		if line = append(line, part...); len(line) > limit {
			return "", fmt.Errorf("it is longer than %d bytes", limit)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return string(line), err
		}
	}
}
