package auditlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Follow calls visit for the lines of the audit file at path and of the rotated files beside it, with
// their line breaks, oldest first. Then it calls wait, and goes on with the lines that were added
// meanwhile, until wait returns an error, which Follow returns. The text is valid during the call.
//
// Follow goes on after a damaged line or file. In the end it returns the first damage in place of the error of wait.
func Follow(path string, wait func() error, visit func(text []byte) error) error {
	t := tail{path: filepath.Clean(path), visit: visit}
	defer func() { t.file.Close() }()
	for {
		if err := t.read(); err != nil {
			return err
		}
		if err := wait(); err != nil {
			return cmp.Or(t.damage, err)
		}
	}
}

type tail struct {
	path      string
	visit     func(text []byte) error
	checker   Checker
	damage    error
	seen      uint64 // lines up to this number are left out while the files are read again
	file      *os.File
	lines     *lineReader // of file
	firstLine []byte      // the first line of file
}

// read visits the lines added since the last call. After a rotation it reads all files again, and skips the lines seen.
func (t *tail) read() error {
	if t.file != nil {
		rotated, emptied, err := t.changed()
		if err == nil && !emptied {
			err = t.readToEnd() // after the check, so that a file that was rotated since is read to its end
		}
		if err != nil || !rotated && !emptied {
			return err
		}
	}
	rotatedFiles, err := t.open()
	if err != nil {
		return err
	}
	t.seen = t.checker.Last.Line
	for _, name := range rotatedFiles {
		if err := t.readRotated(name); err != nil {
			return err
		}
	}
	if t.file == nil {
		return nil
	}
	return t.readToEnd()
}

// open opens the current file if there is one, and returns the names of the rotated files before it. It starts over if the file
// is rotated meanwhile, so that the two fit together.
func (t *tail) open() (rotatedFiles []string, err error) {
	for {
		t.file.Close() // does nothing if it is nil
		if t.file, err = os.Open(t.path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		if rotatedFiles, err = Files(t.path); err != nil {
			return nil, err
		}
		if n := len(rotatedFiles); n > 0 && rotatedFiles[n-1] == t.path {
			rotatedFiles = rotatedFiles[:n-1]
		}
		if t.file == nil {
			return rotatedFiles, nil
		}
		t.lines, t.firstLine = newLineReader(t.file, t.file), nil
		if rotated, _, err := t.changed(); err != nil || !rotated {
			return rotatedFiles, err
		}
	}
}

// readRotated visits the lines of a rotated file. It returns only errors that must end the reading; a damaged file is noted in
// t.damage.
func (t *tail) readRotated(name string) (failure error) {
	take := func(text []byte) error {
		failure = t.handleLine(name, text)
		return failure
	}
	err := eachLine(name, take)
	if errors.Is(err, os.ErrNotExist) {
		err = eachLine(name+".gz", take) // it may just have been compressed
	}
	if failure == nil && !errors.Is(err, os.ErrNotExist) { // the numbers show whether a removed file is missing
		t.damage = cmp.Or(t.damage, err)
	}
	return failure
}

// changed reports whether the path no longer leads to the open file (rotated), and whether that file was truncated in place, as
// by logrotate's copytruncate (emptied). The first line is compared too, because the file may have grown again since.
func (t *tail) changed() (rotated, emptied bool, err error) {
	open, err := t.file.Stat()
	if err != nil {
		return false, false, err
	}
	head := make([]byte, len(t.firstLine))
	_, _ = t.file.ReadAt(head, 0) // what cannot be read differs
	emptied = open.Size() < t.lines.offset || !bytes.Equal(head, t.firstLine)
	now, err := os.Stat(t.path)
	if errors.Is(err, os.ErrNotExist) {
		return true, emptied, nil
	}
	return err == nil && !os.SameFile(now, open), emptied, err
}

// readToEnd visits the lines up to the present end of the open file.
func (t *tail) readToEnd() error {
	err := t.lines.each(func(text []byte) error {
		if t.firstLine == nil {
			t.firstLine = append(bytes.Clone(text), '\n')
		}
		return t.handleLine(t.path, text)
	})
	if errors.Is(err, errTruncated) {
		t.damage, err = cmp.Or(t.damage, err), nil
	}
	return err
}

// handleLine checks a line of the file name against the hash chain, and visits it if it can be parsed. Lines that were visited
// before a rotation are skipped. The first damage is noted in t.damage, and does not end the reading.
func (t *tail) handleLine(name string, text []byte) error {
	if t.seen > 0 {
		if l, _, _, err := parse(text); err == nil && l.Line <= t.seen {
			return nil
		}
	}
	before := t.checker.Last.Line
	readable, err := t.checker.add(text)
	if errors.Is(err, ErrNewer) {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err != nil && t.damage == nil {
		t.damage = fmt.Errorf("%s, after the line with the number %d: %w", name, before, err)
	}
	if !readable {
		return nil
	}
	return t.visit(append(text[:len(text):len(text)], '\n'))
}
