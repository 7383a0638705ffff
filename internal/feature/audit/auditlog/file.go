package auditlog

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// Position is the log entry of an audit line, and the number of the line within that entry.
type Position struct {
	Index uint64
	Part  int
}

// Before reports whether p comes before a part of an entry.
func (p Position) Before(index uint64, part int) bool {
	return p.Index < index || p.Index == index && p.Part < part
}

// File is an audit file that lines are appended to. It is not safe for concurrent use.
type File struct {
	path string
	o    Options

	file    *os.File
	size    int64  // without pending
	first   uint64 // the number of the file's first line
	pending []byte // whole lines that are not written yet
	cursor         // with pending
	written cursor // without it
}

// cursor describes the last line of an audit file: its number, its chain (a hash of all lines so far), its entry.
type cursor struct {
	lines    uint64
	chain    Chain
	last     Position
	revision int64 // its revision
}

// Options say when a file is rotated, and which rotated files stay.
type Options struct {
	// Data names the data directory whose changes the file records. The numbers of entries and
	// revisions are those of this directory. If it is another than before, a new file begins.
	Data       string
	MaxBytes   int64         // 0 means 100 MB
	MaxAge     time.Duration // rotated files are removed when they are older; 0 means never
	MaxBackups int           // rotated files that stay; 0 means all
	LocalTime  bool          // their names have the local time, not UTC
	Compress   bool          // they are compressed with gzip

	// MarkLine and MarkChain are the line that the cluster knows, if any. If the files lack it, a new one begins.
	MarkLine  uint64
	MarkChain Chain
}

// ErrMoved means that another program has renamed, removed or changed the open file, as logrotate does.
var ErrMoved = errors.New("another program has moved or changed the audit file")

// pendingBytes is how much is written at a time.
const pendingBytes = 64 << 10

const defaultMaxBytes = 100 << 20

// maxLineBytes is above the length of the longest line: 100 keys of the largest size that a request
// may have are shortened before.
const maxLineBytes = 16 << 20

// Last returns the position of the last line.
func (f *File) Last() Position { return f.last }

// Revision returns the revision of the last line.
func (f *File) Revision() int64 { return f.revision }

// State returns the number of the last line and the chain after it.
func (f *File) State() (lines uint64, chain Chain) { return f.lines, f.chain }

// First returns the number of the first line of the current file.
func (f *File) First() uint64 { return f.first }

// Append appends l, whose Line and Chain it sets. The line is in the file after the next Sync. After
// an error of any method the caller closes the file and calls Reopen.
func (f *File) Append(l *Line) error {
	if f.size+int64(len(f.pending)) >= f.o.MaxBytes {
		if err := f.rotate(&Line{Time: l.Time, Via: l.Via}); err != nil {
			return fmt.Errorf("begin a new audit file: %w", err)
		}
	}
	if f.size == 0 {
		if err := f.writeHeader(&Line{Time: l.Time, Via: l.Via}); err != nil {
			return err
		}
	}
	if f.append(l); len(f.pending) < pendingBytes {
		return nil
	}
	return f.flush()
}

// writeHeader completes the first line of a file, and writes it at once, because an empty file counts as damaged.
func (f *File) writeHeader(l *Line) error {
	l.Index, l.Part, l.Revision = f.last.Index, f.last.Part, f.revision
	l.Method, l.Result, l.Previous, l.Data = MethodFile, "ok", f.chain.String(), f.o.Data
	f.describePrevious(l)
	f.append(l)
	f.first = l.Line
	return f.flush()
}

func (f *File) append(l *Line) {
	l.Line = f.lines + 1
	text, chain := l.appendChained(f.pending, f.chain)
	f.pending = append(text, '\n')
	f.cursor = cursor{l.Line, chain, Position{l.Index, l.Part}, l.Revision}
}

// Check returns ErrMoved unless the open file is at its path, and has the size that was written.
func (f *File) Check() error {
	open, err := f.file.Stat()
	if err != nil {
		return err
	}
	named, err := os.Stat(f.path)
	if errors.Is(err, os.ErrNotExist) || err == nil && (!os.SameFile(open, named) || named.Size() != f.size) {
		return errors.Join(ErrMoved, f.file.Sync())
	}
	return err
}

// flush writes the pending lines. logrotate may move the file at any moment, so they count as written only if the file is at its
// path both before and after the write. Otherwise the error is ErrMoved.
func (f *File) flush() error {
	if err := f.Check(); err != nil || len(f.pending) == 0 {
		return err
	}
	n, err := f.file.Write(f.pending)
	if err != nil {
		return fmt.Errorf("write the audit file: %w", err)
	}
	f.size, f.pending = f.size+int64(n), f.pending[:0]
	// If the file was moved during the write, it may have been compressed without these lines. Their numbers are
	// used, but their changes are written again.
	f.written.lines, f.written.chain = f.lines, f.chain
	if err := f.Check(); err != nil {
		return err
	}
	f.written = f.cursor
	return nil
}

// Sync writes what was appended to the disk.
func (f *File) Sync() error {
	if err := f.flush(); err != nil {
		return err
	}
	if err := f.file.Sync(); err != nil {
		return fmt.Errorf("write the audit file: %w", err)
	}
	return nil
}

// Close closes the file. What was not synced may be lost.
func (f *File) Close() error { return f.file.Close() }
