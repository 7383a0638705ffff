package datadir

// The file NOSPACE has no lines of its own. Only its existence counts.
const (
	noSpaceName  = "NOSPACE"
	noSpaceMagic = "holdfast member that has run out of space"
)

// RanOutOfSpace returns what SetRanOutOfSpace has recorded.
func (d *Dir) RanOutOfSpace() (bool, error) {
	_, exists, err := d.readSealed(noSpaceName)
	return exists, err
}

// SetRanOutOfSpace records durably whether a lack of space is the cause of the member's alarm NOSPACE.
func (d *Dir) SetRanOutOfSpace(ranOut bool) error {
	d.mustBeWritable()
	if ranOut {
		return d.writeSealed(noSpaceName, seal(noSpaceMagic))
	}
	return d.removeMarks(noSpaceName)
}
