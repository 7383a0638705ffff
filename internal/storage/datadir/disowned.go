package datadir

import (
	"fmt"
	"strconv"
	"strings"
)

// disownedMagic is the first line of the file DISOWNED. Its contents are one line, "cause" and a Go string literal.
const disownedMagic = "holdfast data directory that the cluster refuses"

func decodeDisowned(path string, content []byte) (cause string, err error) {
	lines, err := unseal(disownedMagic, path, content)
	if err != nil {
		return "", err
	}
	if len(lines) == 1 {
		quoted, ok := strings.CutPrefix(lines[0], "cause ")
		if cause, err = strconv.Unquote(quoted); ok && err == nil && cause != "" {
			return cause, nil
		}
	}
	return "", &Corruption{path, lineOffset(content, 2), "there must be one line, \"cause\" and a quoted text"}
}

// Disowned returns why the cluster refuses this directory, or an empty string (see Disown).
func (d *Dir) Disowned() (cause string, err error) {
	content, exists, err := d.readSealed(disownedName)
	if err != nil || !exists {
		return "", err
	}
	return decodeDisowned(d.join(disownedName), content)
}

// CheckOwned returns ErrDisowned if the cluster refuses this directory.
func (d *Dir) CheckOwned() error {
	cause, err := d.Disowned()
	if err != nil || cause == "" {
		return err
	}
	return newOpenError(ErrDisowned, "The cluster refuses the data directory %s: %s. If the other member is the stale one, because "+
		"the cluster was restored from a backup without it, stop that one, remove the file %s, and start this member again.",
		d.path, cause, d.join(disownedName))
}

// Disown records durably that the cluster refuses the directory, because the member has run before with another one.
// Without this mark, the member would serve an empty store after each start until another member refuses it again.
func (d *Dir) Disown(cause string) error {
	d.mustBeWritable()
	cause = cause[:min(len(cause), maxCauseBytes)]
	if err := d.writeSealed(disownedName, seal(disownedMagic, "cause "+strconv.QuoteToASCII(cause))); err != nil {
		return fmt.Errorf("record that the cluster refuses this directory: %w", err)
	}
	return nil
}
