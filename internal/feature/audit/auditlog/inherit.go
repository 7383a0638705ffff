package auditlog

import (
	"slices"
	"time"
)

// Audit files can outlive a data directory, as when a disk is replaced. The next directory may have the same Raft log,
// and so the entries that the files have already. It may also be that of a new cluster, even one with the same id.
// And if all disks are rolled back, the same directory goes on with other entries.

// isChange reports whether a line was made from an entry of the log.
func (l *Line) isChange() bool { return l.Method != MethodFile && l.Method != MethodGap }

// SameChange reports whether two lines were made from the same part of the same entry. The time tells the entries of
// different logs apart.
func (l *Line) SameChange(other *Line) bool {
	samePlace := l.Index == other.Index && l.Part == other.Part
	return samePlace && l.Time == other.Time && l.Method == other.Method
}

// LastChange returns the last line in the files that was made from an entry of a log, with Data set to that of its
// file. The line is empty if there is none.
func (f *File) LastChange() (Line, error) {
	// The usual case needs no search. The current file is always of this data directory.
	if text, _, err := lastLine(f.file); err == nil {
		if last, err := Parse(text); err == nil && last.isChange() {
			last.Data = f.o.Data
			return last, nil
		}
	}
	files, err := Files(f.path)
	if err != nil {
		return Line{}, err
	}
	for _, name := range slices.Backward(files) {
		var last Line
		data := ""
		// Damage hides at most some later lines. Their changes are then written again, and none is lost.
		_ = eachLine(name, func(text []byte) error {
			if l, err := Parse(text); err == nil && l.isChange() {
				last = l
			} else if l.Method == MethodFile {
				data = l.Data
			}
			return nil
		})
		if last.Line > 0 {
			last.Data = data
			return last, nil
		}
	}
	return Line{}, nil
}

// ContinueAfter tells a file without changes that the files before it have those of its log up to a line.
func (f *File) ContinueAfter(l *Line) { f.last, f.revision = Position{l.Index, l.Part}, l.Revision }

// StartOver begins a file that accepts any index, because the log has lost the entries of the last lines.
func (f *File) StartOver() error {
	f.last, f.revision = Position{}, 0
	const reason = "the cluster's data was rolled back, and lacks the last changes in the file before"
	return f.rotate(&Line{Time: time.Now().UTC().Format(TimeLayout), Request: reason})
}

// repeatCounter counts the lines that were written twice: by releases up to 0.4.0 after a new data directory, and by
// all while logrotate moved a file.
type repeatCounter struct {
	last      Line // the last change
	turn      Line // the last change before the positions went back
	sinceTurn int
}

// add takes the next line, and returns how many lines it proves to be repetitions. Positions also go back where another
// cluster begins, so the proof is that the lines reach the same change again.
func (c *repeatCounter) add(l *Line) (repeated int) {
	if !l.isChange() {
		return 0
	}
	if !(Position{c.last.Index, c.last.Part}).Before(l.Index, l.Part) {
		c.turn, c.sinceTurn = c.last, 0
	}
	c.last = *l
	if c.sinceTurn++; l.SameChange(&c.turn) {
		return c.sinceTurn
	}
	return 0
}
