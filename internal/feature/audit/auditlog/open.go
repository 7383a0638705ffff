package auditlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

// Open opens the file at path and continues it, or begins one. What a crash has left of an unfinished line is removed.
func Open(path string, o Options) (*File, error) {
	o.MaxBytes = cmp.Or(o.MaxBytes, defaultMaxBytes)
	return open(filepath.Clean(path), o, cursor{lines: o.MarkLine, chain: o.MarkChain}, false)
}

// Reopen opens the file at the path of a closed File. It continues after what f has written, wherever that is now.
func (f *File) Reopen() (*File, error) { return open(f.path, f.o, f.written, true) }

// open opens a file that must continue the known line; see resume. own says that this process has written that line.
func open(path string, o Options, known cursor, own bool) (*File, error) {
	f := &File{path: path, o: o}
	err := f.create()
	if err == nil {
		if err = f.resume(known, own); err != nil {
			_ = f.file.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open the audit file: %w", err)
	}
	return f, nil
}

// create opens the file at f.path for appending, and creates it if necessary.
func (f *File) create() (err error) {
	if f.file, err = os.OpenFile(f.path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
		return err
	}
	f.size = 0
	_ = directory.SyncDir(vfs.Default, filepath.Dir(f.path)) // not every file system can
	return nil
}

// resume finds the line that the next one must follow, and begins a new file if the current one cannot be continued.
// known is the last line that the files must contain: the one that this process wrote last (own), or else the one that
// the cluster has recorded. If the files lack it, a new file continues its hash chain, so that a check shows the break.
func (f *File) resume(known cursor, own bool) error {
	files, err := Files(f.path)
	if err != nil {
		return err
	}
	last, size, err := lastLine(f.file)
	if err != nil {
		return err
	}
	newest := f.path
	if last == nil && !own && len(files) > 1 { // the current file is empty: use the last rotated one
		newest = files[len(files)-2]
		err := eachLine(newest, func(text []byte) error {
			last = append(last[:0], text...)
			return nil
		})
		if err != nil && !errors.Is(err, errTruncated) {
			return err
		}
	}
	f.cursor = known
	header := &Line{Time: time.Now().UTC().Format(TimeLayout), Request: reasonMoved}
	continues := true
	if last != nil {
		if continues, err = f.resumeAfter(last, newest, files, own, header); err != nil {
			return err
		}
	}
	if err := f.file.Truncate(size); err != nil { // removes an unfinished last line
		return err
	}
	f.size, f.written = size, f.cursor
	if size > 0 && !continues {
		err = f.rotate(header)
	} else if size == 0 && f.lines > 0 {
		err = f.writeHeader(header)
	}
	if err != nil {
		return err
	}
	return f.Sync()
}

// resumeAfter decides how to go on after last, the last line of the file newest. f.cursor comes in as the line that the files
// must contain, and is left at the line that the next one must follow. own says that this process wrote that known line. If the
// files lack it, or belong to another data directory, continues is false, and the caller begins a new file with header.
func (f *File) resumeAfter(last []byte, newest string, files []string, own bool, header *Line) (continues bool, err error) {
	first, err := firstLine(newest)
	if errors.Is(err, ErrNewer) {
		return false, fmt.Errorf("%s: %w, or move the file away", newest, err)
	}
	l, _, chain, err := parse(last)
	if err != nil {
		return false, fmt.Errorf("%s: its last line is not an audit record; move the file away", newest)
	}
	known, hasHeader := f.cursor, first.Method == MethodFile
	f.cursor, f.first = cursor{l.Line, chain, Position{l.Index, l.Part}, l.Revision}, first.Line
	switch otherDataDir := first.Data != f.o.Data; {
	case otherDataDir && own && hasHeader:
		return false, fmt.Errorf("%s is written by another member, too; give each member its own file", newest)
	case otherDataDir && !own: // its log indexes and revisions may be of another log; see inherit.go
		f.last, f.revision, header.Request = Position{}, 0, ""
	case known.lines == 0 || known.lines == f.lines && known.chain == f.chain || containLine(files, known):
		return hasHeader, nil // the known line is there
	case !own && f.lines < known.lines: // the changelog may still have what was cut off
		f.lines, f.chain = known.lines, known.chain
	default: // the files were changed
		f.cursor = known
	}
	return false, nil
}

// containLine reports whether one of the files has the known line, with the same hash chain.
func containLine(files []string, known cursor) (found bool) {
	number := linePrefix(known.lines)
	for _, name := range slices.Backward(files) {
		_ = eachLine(name, func(text []byte) error { // a line that cannot be read is not there
			if !bytes.HasPrefix(text, number) {
				return nil
			}
			_, _, chain, _ := parse(text)
			found = chain == known.chain
			return errStop
		})
		if first, _ := firstLine(name); found || first.Line > 0 && first.Line < known.lines {
			return found // older files have lower numbers
		}
	}
	return false
}

// firstLine returns the first line of a file, or an empty one.
func firstLine(name string) (Line, error) {
	text, err := firstText(name)
	if text == nil {
		return Line{}, err
	}
	return Parse(text)
}

// firstText returns the first line of a file without its line break, or nil.
func firstText(name string) (first []byte, err error) {
	err = eachLine(name, func(text []byte) error {
		first = append([]byte{}, text...)
		return errStop
	})
	if errors.Is(err, errStop) {
		return first, nil
	}
	return nil, err
}

// lastLine returns the last whole line of a file, without its line break, and where it ends.
func lastLine(file *os.File) (line []byte, end int64, err error) {
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, 0, err
	}
	var tail []byte
	for at := size; at > 0; {
		if len(tail) >= 2*maxLineBytes { // no crash leaves that, and the lines before it must stay
			return nil, 0, fmt.Errorf("%s: it ends in %d bytes without a whole line; move the file away", file.Name(), len(tail))
		}
		n := min(at, max(64<<10, int64(len(tail))))
		at -= n
		chunk := make([]byte, n, int(n)+len(tail))
		if _, err := file.ReadAt(chunk, at); err != nil {
			return nil, 0, err
		}
		tail = append(chunk, tail...)
		stop := bytes.LastIndexByte(tail, '\n')
		if stop < 0 {
			continue
		}
		start := bytes.LastIndexByte(tail[:stop], '\n')
		if start >= 0 || at == 0 {
			return tail[start+1 : stop], at + int64(stop) + 1, nil
		}
	}
	return nil, 0, nil
}
