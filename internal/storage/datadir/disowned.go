package datadir

import "fmt"

// disownedMagic is the first line of the file DISOWNED. Its contents are one line, "cause" and a Go string literal.
const disownedMagic = "holdfast data directory that the cluster refuses"

// Disowned returns why the cluster refuses this directory, or an empty string (see Disown).
func (d *Dir) Disowned() (cause string, err error) {
	return d.readItem(disownedName, disownedMagic, "cause", func(cause string) bool { return cause != "" })
}

// CheckOwned returns ErrDisowned if the cluster refuses this directory.
func (d *Dir) CheckOwned() error {
	cause, err := d.Disowned()
	if err != nil || cause == "" {
		return err
	}
	return newOpenError(ErrDisowned, "The cluster refuses the data directory %s: %s. The file %s keeps this "+
		"refusal.", d.path, cause, d.join(disownedName))
}

// Disown records durably that the cluster refuses the directory, because the member has run before with another one.
// Without this mark, the member would serve an empty store after each start until another member refuses it again.
func (d *Dir) Disown(cause string) error {
	d.mustBeWritable()
	cause = cause[:min(len(cause), maxCauseBytes)]
	if err := d.writeSealed(disownedName, encodeList(disownedMagic, []string{cause}, "cause")); err != nil {
		return fmt.Errorf("record that the cluster refuses this directory: %w", err)
	}
	return nil
}
