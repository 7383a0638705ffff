package keyfile

import (
	"bytes"
	"errors"
)

// Any beginning of a YAML file is valid YAML. So an export announces its last line in its first, and both are comments,
// which other parsers and earlier releases skip. A count or a hash would not survive an edit.
const (
	endMarker    = "# end of export"
	announcement = `# Without the line "` + endMarker + `", this file is incomplete.`
)

// ErrCutShort means that a file lacks the end marker that it announces.
var ErrCutShort = errors.New(`it is incomplete: it lacks its last line, "` + endMarker + `"`)

// checkComplete refuses a YAML text that announces the end marker among its first comments, and lacks it. The marker
// need not be last, because people append keys. But it must begin its line: the lines of a value are indented, and a
// value may itself be an export.
func checkComplete(text []byte) error {
	announced := false
	for line := range bytes.Lines(text) {
		line = bytes.TrimRight(line, " \t\r\n")
		switch {
		case announced && string(line) == endMarker:
			return nil
		case announced:
		case string(line) == announcement:
			announced = true
		case len(line) > 0 && bytes.TrimLeft(line, " \t")[0] != '#' && string(line) != "---":
			return nil
		}
	}
	if announced {
		return ErrCutShort
	}
	return nil
}
