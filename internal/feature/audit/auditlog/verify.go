package auditlog

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// errStop ends a call of eachLine early.
var errStop = errors.New("no more lines are wanted")

var errTruncated = fmt.Errorf("%w: the file ends in the middle of the line", ErrLine)

// A reader may see a part of a line that is being written. It looks again tailRetries times for the rest.
const (
	tailRetries = 4
	tailPause   = 50 * time.Millisecond
)

// lineReader reads the lines of a file that may be growing.
type lineReader struct {
	file    *os.File
	in      *bufio.Reader
	offset  int64  // of what was read
	partial []byte // of the current line
}

func newLineReader(file *os.File, content io.Reader) *lineReader {
	return &lineReader{file: file, in: bufio.NewReaderSize(content, 8<<10)} // many callers want only one line
}

// each calls visit for the lines up to the present end of the file, without their line breaks. The text is valid during
// the call. The error is errTruncated if the file ends within a line; the next call goes on with that line.
func (r *lineReader) each(visit func(text []byte) error) error {
	for retries := 0; ; {
		text, err := r.in.ReadSlice('\n')
		r.partial, r.offset = append(r.partial, text...), r.offset+int64(len(text))
		switch {
		case len(r.partial) > maxLineBytes:
			return fmt.Errorf("%s: %w: it has more than %d bytes", r.file.Name(), ErrLine, maxLineBytes)
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF) && len(r.partial) == 0:
			return nil
		case errors.Is(err, io.EOF):
			if retries++; retries > tailRetries || !r.writtenRecently() {
				return fmt.Errorf("%s, last line: %w", r.file.Name(), errTruncated)
			}
			time.Sleep(tailPause)
		case err != nil:
			return fmt.Errorf("%s: %w", r.file.Name(), err)
		default:
			text, r.partial, retries = r.partial[:len(r.partial)-1], r.partial[:0], 0
			if err := visit(text); err != nil {
				return err
			}
		}
	}
}

func (r *lineReader) writtenRecently() bool {
	info, err := r.file.Stat()
	return err == nil && time.Since(info.ModTime()).Abs() <= time.Minute
}

// eachLine calls visit for each line of a file, which may be compressed with gzip. The text is valid during the call.
func eachLine(name string, visit func(text []byte) error) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	var from io.Reader = file
	if strings.HasSuffix(name, ".gz") {
		if from, err = gzip.NewReader(file); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return newLineReader(file, from).each(visit)
}

// Checker checks the chain of lines that it is given in order. The zero value begins with any line of
// the method AuditFile.
type Checker struct {
	// Marks are chains that the cluster knows, by the number of the line.
	Marks map[uint64]Chain
	// Rotated says that the lines are those of one rotated file, not the latest ones.
	Rotated bool

	First, Last Line // of those that were checked
	Lines       int
	Marked      int // how many of Marks were found
	Gaps        int // lines of the method AuditGap
	Repeated    int // lines whose change an earlier line has, too
	repeats     repeatCounter
	files       int
	chain       Chain
}

// Add checks the next line. The error is ErrNewer, or wraps ErrLine and says what is wrong with the line.
func (c *Checker) Add(text []byte) error {
	_, err := c.add(text)
	return err
}

// add checks the next line against the hash chain. readable reports that the text could be parsed. Such a line becomes the one
// that the next must follow even if its check fails, so that one break gives one error.
func (c *Checker) add(text []byte) (readable bool, err error) {
	l, body, chain, err := parse(text)
	if err != nil {
		return false, err
	}
	err = c.checkLink(&l, body, chain)
	if c.Lines == 0 {
		c.First = l
	}
	switch l.Method {
	case MethodFile:
		c.files++
	case MethodGap:
		c.Gaps++
	}
	c.Last, c.chain = l, chain
	c.Lines++
	c.Repeated += c.repeats.add(&l)
	return true, err
}

// checkLink checks that a line follows the previous one by number and hash chain, and that its chain equals
// the one that the cluster has recorded for it, if any.
func (c *Checker) checkLink(l *Line, body []byte, chain Chain) (err error) {
	before := c.chain
	if c.Lines == 0 {
		if l.Method != MethodFile {
			return fmt.Errorf("%w: lines are missing before it, because a file begins with %s", ErrLine, MethodFile)
		}
		if before, err = parseChain(l.Previous); err != nil {
			return err
		}
	} else if l.Line != c.Last.Line+1 {
		return fmt.Errorf("%w: it has the number %d after the number %d", ErrLine, l.Line, c.Last.Line)
	}
	if before.next(body) != chain || l.Method == MethodFile && l.Previous != before.String() {
		return fmt.Errorf("%w: its hash chain does not match the previous line, so one of the two was altered", ErrLine)
	}
	if mark, known := c.Marks[l.Line]; known {
		if mark != chain {
			return fmt.Errorf("%w: the cluster has recorded a different chain hash for line %d, so this line or one before it was rewritten", ErrLine, l.Line)
		}
		c.Marked++
	}
	return nil
}

// ErrMissing means that lines are missing before the first one or after the last one.
var ErrMissing = errors.New("lines are missing")

// End is called after the last line. It returns ErrMissing if the files lack a line whose hash the cluster has recorded
// (c.Marks), or if the only file says that its predecessor was moved away by another program.
func (c *Checker) End() error {
	for line := range c.Marks {
		switch {
		case line > c.Last.Line:
			return fmt.Errorf("%w: the file ends with line %d, and the cluster knows of line %d", ErrMissing, c.Last.Line, line)
		case c.Marked == 0:
			return fmt.Errorf("%w: the files begin with line %d, and the cluster knows of line %d, so they were rewritten or removed", ErrMissing, c.First.Line, line)
		}
	}
	if c.files == 1 && c.First.Request == reasonMoved && !c.Rotated {
		return fmt.Errorf("%w: the file with the lines up to %d was emptied or moved away, and is not beside the current one", ErrMissing, c.First.Line-1)
	}
	return nil
}

// CheckFiles checks files in order.
func (c *Checker) CheckFiles(files []string) error {
	for _, name := range files {
		number := 0
		err := eachLine(name, func(text []byte) error {
			number++
			if err := c.Add(text); err != nil {
				return fmt.Errorf("%s, line %d: %w", name, number, err)
			}
			return nil
		})
		if err == nil && number == 0 {
			err = fmt.Errorf("%w: %s is empty", ErrMissing, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Parse reads a line without its line break. It does not check the chain.
func Parse(text []byte) (Line, error) {
	l, _, _, err := parse(text)
	return l, err
}

// CheckPath checks the hash chain of the audit file at path and of the rotated files beside it, and that no lines are missing at
// either end.
func (c *Checker) CheckPath(path string) error {
	for range 5 * tailRetries { // a member needs half a second to begin a file that logrotate has made
		if info, err := os.Stat(path); err != nil || info.Size() > 0 || time.Since(info.ModTime()).Abs() > time.Second {
			break
		}
		time.Sleep(tailPause)
	}
	files, err := Files(path)
	if err != nil {
		return err
	}
	if len(files) == 0 || files[len(files)-1] != filepath.Clean(path) {
		return fmt.Errorf("there is no file %s", path)
	}
	c.Rotated = len(files) == 1 && IsRotated(path)
	if err := c.CheckFiles(files); err != nil {
		return err
	}
	return c.End()
}

// DataID returns Options.Data of the member that has written the file at path.
func DataID(path string) (string, error) {
	l, err := firstLine(path)
	return l.Data, err
}

func parseChain(text string) (c Chain, err error) {
	_, _, c, err = parse([]byte(`{"line":0` + chainField + text + `"}`))
	return c, err
}
