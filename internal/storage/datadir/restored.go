package datadir

// The file RESTORED has no lines of its own. Only its existence counts.
const (
	restoredName  = "RESTORED"
	restoredMagic = "holdfast data directory that a restore has made"
)

// Restored reports whether a restore or an import has made the directory. Releases up to 0.5.0 did not record that.
func (d *Dir) Restored() (bool, error) {
	_, exists, err := d.readSealed(restoredName)
	return exists, err
}

// SetRestored records durably that a restore has made the directory.
func (d *Dir) SetRestored() error {
	d.mustBeWritable()
	return d.writeSealed(restoredName, seal(restoredMagic))
}
