package auditlog

import (
	"bytes"
	"cmp"
	"fmt"
	"time"
)

// The times of lines come from the clocks of all members, and need not rise. So neither the name of a file nor its
// first and last line say which times it has. The first line of the next file does (U6).

// Period selects lines by their time. It includes both bounds. A zero time is no bound.
type Period struct{ Since, Until time.Time }

// Includes reports whether a line is in the period. A line with an unreadable time is.
func (p Period) Includes(text []byte) bool {
	at := string(timeOf(text))
	return p.overlaps(at, at)
}

// overlaps reports whether the period may have a time from earliest to latest. An empty time is not known.
func (p Period) overlaps(earliest, latest string) bool {
	if at, err := time.Parse(time.RFC3339, latest); err == nil && at.Before(p.Since) {
		return false
	}
	at, err := time.Parse(time.RFC3339, earliest)
	return err != nil || p.Until.IsZero() || !at.After(p.Until)
}

// timeOf returns the time of a line without decoding the line, or nil. It is the second field, so no user's text comes
// before it. Texts of this layout are ordered as their times are.
func timeOf(text []byte) []byte {
	_, rest, _ := bytes.Cut(text, []byte(`,"time":"`))
	if at, _, _ := bytes.Cut(rest, []byte(`"`)); len(at) == len(TimeLayout) {
		return at
	}
	return nil
}

// describePrevious records in the first line of a file which times the files before it have. It reads the previous
// file, which earlier processes may have written. If that fails it records nothing, and readers open that file.
func (f *File) describePrevious(header *Line) {
	files, err := Files(f.path)
	if err != nil || len(files) < 2 {
		return
	}
	previous := files[len(files)-2]
	var first, last []byte
	var earliest, latest string
	err = eachLine(previous, func(text []byte) error {
		at := timeOf(text)
		if at == nil {
			return ErrLine
		}
		if first == nil {
			first = bytes.Clone(text)
		}
		earliest, latest = min(cmp.Or(earliest, string(at)), string(at)), max(latest, string(at))
		last = append(last[:0], text...)
		return nil
	})
	start := parseHeader(first)
	if err != nil || start.Line == 0 || !bytes.HasPrefix(last, linePrefix(f.lines)) {
		return // the file is damaged, or lines are missing between it and the new one
	}
	header.PreviousStart, header.PreviousEarliest, header.PreviousLatest = start.Line, earliest, latest
	if start.Line == 1 || start.LatestSoFar != "" {
		header.LatestSoFar = max(start.LatestSoFar, latest)
	}
}

// linePrefix returns how the line with a number begins.
func linePrefix(number uint64) []byte { return fmt.Appendf(nil, `{"line":%d,`, number) }

// parseHeader decodes the first line of a file. The result is empty unless the line matches its hash chain.
func parseHeader(text []byte) Line {
	var c Checker
	if c.Add(text) != nil {
		return Line{}
	}
	return c.First
}
