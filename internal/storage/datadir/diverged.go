package datadir

// The file DIVERGED has one line, "cause" and a Go string literal. The cause names entries and members, but no keys.
const (
	divergedName  = "DIVERGED"
	divergedMagic = "holdfast member whose log a leader contradicts"
)

// Divergence returns what SetDivergence has recorded, or an empty string.
func (d *Dir) Divergence() (proof string, err error) {
	return d.readItem(divergedName, divergedMagic, "cause", func(proof string) bool { return proof != "" })
}

// SetDivergence records durably that the member has committed entries that a leader lacks.
func (d *Dir) SetDivergence(proof string) error {
	d.mustBeWritable()
	return d.writeSealed(divergedName, encodeList(divergedMagic, []string{proof}, "cause"))
}

// EndDivergence durably removes what SetDivergence has recorded.
func (d *Dir) EndDivergence() error {
	d.mustBeWritable()
	return d.removeMarks(divergedName)
}
