package datadir

// The file NOANONYMOUS has no lines of its own. Only its existence counts, so damage cannot let anybody in.
const (
	noAnonymousName  = "NOANONYMOUS"
	noAnonymousMagic = "holdfast data directory that does not rely on anonymous clients"
)

// NoAnonymous reports whether a member with a secret may refuse anonymous clients in this directory. Init records that.
// Releases up to 0.8.0 did not, and their members may have such clients.
func (d *Dir) NoAnonymous() (bool, error) {
	_, exists, err := d.readSealed(noAnonymousName)
	return exists, err
}

// SetNoAnonymous makes NoAnonymous true, durably. It may run concurrently with the writing of other markers.
func (d *Dir) SetNoAnonymous() error {
	d.mustBeWritable()
	return d.writeSealed(noAnonymousName, seal(noAnonymousMagic))
}
