package datadir

// The first lines of the files REFUSED and SERVED.
const (
	refusalMagic = "holdfast start that was refused"
	servedMagic  = "holdfast peer URLs at which the member has served"
)

// Refusal is a refused start that must stay refused when the other members fall silent.
type Refusal struct {
	Cause string
	URLs  []string // the member's peer URLs at that start
}

// Refusal returns what SetRefusal has recorded, or the zero value.
func (d *Dir) Refusal() (Refusal, error) {
	items, err := d.readList(RefusalName, refusalMagic, "cause", "url")
	if len(items) == 0 {
		return Refusal{}, err
	}
	return Refusal{items[0], items[1:]}, nil
}

// SetRefusal records a refusal durably.
func (d *Dir) SetRefusal(r Refusal) error {
	d.mustBeWritable()
	cause := r.Cause[:min(len(r.Cause), maxCauseBytes)]
	return d.writeSealed(RefusalName, encodeList(refusalMagic, append([]string{cause}, r.URLs...), "cause", "url"))
}

// EndRefusal durably removes what SetRefusal has recorded.
func (d *Dir) EndRefusal() error {
	d.mustBeWritable()
	return d.removeMark(RefusalName)
}

// ServedAt returns the peer URLs that SetServedAt has recorded, or nil.
func (d *Dir) ServedAt() ([]string, error) { return d.readList(servedName, servedMagic, "url") }

// SetServedAt records durably at which peer URLs the member serves alone. Its store may have others, as after a restore.
func (d *Dir) SetServedAt(urls []string) error { return d.writeURLs(servedName, servedMagic, urls) }
