package auditlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// Follow calls visit for the lines of the audit file at path and of the rotated files beside it, with
// their line breaks, oldest first. Then it calls wait, and goes on with the lines that were added
// meanwhile, until wait returns an error, which Follow returns. The text is valid during the call.
//
// Follow leaves out the rotated files that have no line in the period. It visits all lines of the other files, so that
// visit can end a long search. The caller selects among them with Period.Includes.
//
// Follow goes on after a damaged line or file. In the end it returns the first damage in place of the error of wait.
func Follow(path string, period Period, wait func() error, visit func(text []byte) error) error {
	t := tail{path: filepath.Clean(path), period: period, visit: visit}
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
	period    Period
	visit     func(text []byte) error
	checker   Checker
	damage    error
	seen      uint64 // lines up to this number are left out while the files are read again
	file      *os.File
	lines     *lineReader // of file
	firstLine []byte      // the first line of file
}

// read visits the lines added since the last call. After a rotation it goes on in the file with the next line.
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
	for _, f := range t.selectFiles(rotatedFiles) {
		if f.skip {
			t.skipFile(f)
		} else if err := t.readRotated(f.name); err != nil {
			return err
		}
	}
	if t.file == nil {
		return nil
	}
	return t.readToEnd()
}

// rotatedFile is a file that a tail has not read yet.
type rotatedFile struct {
	name   string
	header []byte // its first line
	skip   bool   // it has no line in the period
}

// selectFiles returns the rotated files from the first one that may have a wanted line, oldest first. It goes back from
// the current file and reads only first lines. A first line that is missing or damaged rules out nothing.
func (t *tail) selectFiles(names []string) (selected []rotatedFile) {
	text, _ := firstText(t.path) // whoever reads the file gets the error
	next := parseHeader(text)
	for _, name := range slices.Backward(names) {
		allSeen := t.seen > 0 && next.Line > 0 && next.Line <= t.seen+1
		if allSeen || t.seen == 0 && !t.period.overlaps("", next.LatestSoFar) {
			break
		}
		text, _ := firstText(name)
		header := parseHeader(text)
		described := header.Line > t.seen && header.Line == next.PreviousStart
		skip := described && !t.period.overlaps(next.PreviousEarliest, next.PreviousLatest)
		selected, next = append(selected, rotatedFile{name, text, skip}), header
	}
	slices.Reverse(selected)
	return selected
}

// skipFile passes over a file. Its first line shows whether the lines before it were complete. The check of the hash
// chain then begins again, as it can with any file (U2).
func (t *tail) skipFile(f rotatedFile) {
	before := t.checker.Last.Line
	t.noteDamage(f.name, before, t.checker.Add(f.header))
	t.checker = Checker{}
}

// noteDamage keeps the first error of the checker. before is the number of the line before the damage.
func (t *tail) noteDamage(name string, before uint64, err error) {
	if err != nil && t.damage == nil {
		t.damage = fmt.Errorf("%s, after the line with the number %d: %w", name, before, err)
	}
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
	t.noteDamage(name, before, err)
	if !readable {
		return nil
	}
	return t.visit(append(text[:len(text):len(text)], '\n'))
}
