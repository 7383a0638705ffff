package datadir

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// A directory is fresh until Init has written FORMAT. During Init, INITIALISING lists what to
// remove after a crash. The file STORE names the current store directory. Sealed files are text with a checksum.

// Init creates the contents of a fresh directory. It calls makeBoth with the paths of two empty directories, into which
// makeBoth writes a log and a store. When makeBoth returns, all its data must be synced, with the directory entries.
// It must use Encrypting for the store and LogCipher for the log.
//
// The directory is durable when Init returns without an error. After an error or a crash, the next
// Open finds it fresh or complete (D1, D2). After an error, this Dir can only be closed.
func (d *Dir) Init(id ident.Identity, name string, makeBoth func(logDir, storeDir string) error) error {
	d.mustBeWritable()
	invariant.Check(d.fresh, "the data directory %s is made already", d.path)
	invariant.Check(id.Cluster != 0 && id.Member != 0, "a data directory needs an identity, not %v", id)

	// An operator or a killed process may have created the directory without a sync. Its name must be durable too.
	if err := directory.MakeDir(d.fs, d.path); err != nil {
		return fmt.Errorf("make the data directory %s: %w", d.path, err)
	}
	if err := d.applySyncOption(); err != nil {
		return err
	}
	// If somebody has removed only the data, these files are not about the new member.
	if err := d.removeMarks(markersWith(removedBeforeInit)...); err != nil {
		return err
	}
	if err := d.removeOldKey(); err != nil {
		return err
	}
	first := nameOfStore(1)
	if d.options.Restoring {
		if err := d.writeSealed(restoringName, seal(restoringMagic)); err != nil {
			return err
		}
	}
	if err := d.writeSealed(initialisingName, encodeInitialising([]string{logName, storeName, first})); err != nil {
		return err
	}
	if d.Encrypted() {
		if err := d.writeSealed(keysName, encodeKeys(d.keys.wrappings)); err != nil {
			return err
		}
	}
	if d.options.WALDir != "" {
		if err := d.makeLogFolder(id.Incarnation); err != nil {
			return err
		}
	}
	for _, made := range []string{d.LogDir(), d.join(first)} {
		if err := d.fs.MkdirAll(made, 0o700); err != nil {
			return fmt.Errorf("make %s: %w", made, err)
		}
	}
	if err := makeBoth(d.LogDir(), d.join(first)); err != nil {
		return fmt.Errorf("make log and store in %s: %w", d.path, err)
	}
	if err := d.SetNoAnonymous(); err != nil {
		return err
	}
	// Writing STORE syncs the directory, and so the names of the log and the store, before FORMAT can exist.
	if err := d.writeSealed(storeName, encodeStore(first)); err != nil {
		return err
	}
	if err := d.writeSealed(formatName, encodeFormat(id, name, d.keyID)); err != nil {
		return err
	}
	if err := d.writeGuard(); err != nil {
		return err
	}
	if err := d.removeMarks(markersWith(removedAfterInit)...); err != nil {
		return err
	}
	d.fresh, d.identity, d.name, d.store = false, id, name, first
	return nil
}

// removeUnfinishedInit removes the leftovers of an interrupted Init, which INITIALISING lists. It removes that file
// last, after the other removals are durable, so that another crash cannot leave data without it.
func (d *Dir) removeUnfinishedInit() error {
	content, _, err := d.readSealed(initialisingName)
	if err != nil {
		return err
	}
	names, err := decodeInitialising(d.join(initialisingName), content)
	if err != nil || d.options.ReadOnly {
		return err
	}
	if err := d.removeLogFolder(); err != nil {
		return err
	}
	for _, name := range names {
		if err := d.fs.RemoveAll(d.join(name)); err != nil {
			return fmt.Errorf("remove the unfinished %s: %w", d.join(name), err)
		}
	}
	if err := d.sync(); err != nil {
		return err
	}
	if err := d.removeOldKey(); err != nil { // INITIALISING does not name KEYS: older programs would refuse that
		return err
	}
	return d.removeMarks(noAnonymousName, initialisingName) // nor does it name NOANONYMOUS
}

// removeMark removes a file of the data directory durably.
func (d *Dir) removeMark(name string) error {
	if err := d.fs.Remove(d.join(name)); err != nil {
		return fmt.Errorf("remove %s: %w", d.join(name), err)
	}
	return d.sync()
}

// removeMarks durably removes those of the named files that exist in the data directory, in the given order.
func (d *Dir) removeMarks(marks ...string) error {
	names, err := listIfExists(d.fs, d.path)
	for _, name := range marks {
		if err == nil && slices.Contains(names, name) {
			err = d.removeMark(name)
		}
	}
	return err
}

// NextStoreDir creates an empty directory for a store that will replace the current one, and returns its name and path.
// SwitchStore makes it current. If the program ends before that, RemoveStaleStores removes it.
func (d *Dir) NextStoreDir() (name, path string, err error) {
	d.mustBeInitialized()
	d.mustBeWritable()
	names, err := d.StoreNames()
	if err != nil {
		return "", "", err
	}
	highest := uint64(0)
	for _, other := range names {
		n, _ := storeNumber(other)
		highest = max(highest, n)
	}
	name = nameOfStore(highest + 1)
	if err := d.fs.MkdirAll(d.join(name), 0o700); err != nil {
		return "", "", fmt.Errorf("make %s: %w", d.join(name), err)
	}
	return name, d.join(name), nil
}

// SwitchStore makes the store directory name, which NextStoreDir has created, the current one. All its data must be
// synced. The change is durable when SwitchStore returns without an error. After an error or a crash, the next Open
// finds the old or the new store (D3), and this Dir can only be closed.
func (d *Dir) SwitchStore(name string) error {
	d.mustBeInitialized()
	d.mustBeWritable()
	_, ok := storeNumber(name)
	invariant.Check(ok, "%q is not the name of a store directory", name)
	if _, err := d.fs.Stat(d.join(name)); err != nil {
		return fmt.Errorf("switch to the store %s: %w", d.join(name), err)
	}
	if err := d.sync(); err != nil { // the new directory's name must be durable before STORE has it
		return err
	}
	if err := d.writeSealed(storeName, encodeStore(name)); err != nil {
		return err
	}
	d.store = name
	return nil
}

// RemoveStore removes a store directory that is not the current one. It must have no readers.
func (d *Dir) RemoveStore(name string) error {
	d.mustBeInitialized()
	d.mustBeWritable()
	_, ok := storeNumber(name)
	invariant.Check(ok && name != d.store, "the store directory %q is current, or none", name)
	if err := d.fs.RemoveAll(d.join(name)); err != nil {
		return fmt.Errorf("remove the old store %s: %w", d.join(name), err)
	}
	return d.sync()
}

// StoreName returns the name of the current store directory. It must not be called on a fresh directory.
func (d *Dir) StoreName() string {
	d.mustBeInitialized()
	return d.store
}

// RemoveStaleStores removes all store directories but the current one: unfinished ones, and those
// that were replaced. They must have no readers. It keeps the newest directory with an unfinished
// snapshot, because the next transfer can use its data (see Unfinished).
func (d *Dir) RemoveStaleStores() error {
	d.mustBeInitialized()
	d.mustBeWritable()
	names, err := d.fs.List(d.path)
	if err != nil {
		return fmt.Errorf("list the data directory %s: %w", d.path, err)
	}
	d.unfinished = ""
	newest := uint64(0)
	for _, name := range names {
		n, ok := storeNumber(name)
		if !ok || name == d.store || n < newest {
			continue
		}
		if _, err := d.fs.Stat(d.fs.PathJoin(d.join(name), incomingName)); err == nil {
			d.unfinished, newest = name, n
		}
	}
	for _, name := range names {
		if isStoreName(name) && name != d.store && name != d.unfinished {
			err = errors.Join(err, d.fs.RemoveAll(d.join(name)))
		}
	}
	if err != nil {
		return fmt.Errorf("remove old stores in %s: %w", d.path, err)
	}
	return d.sync()
}

// PathOf returns the path of a store directory.
func (d *Dir) PathOf(name string) string { return d.join(name) }

// Unfinished returns the name of the store directory with an unfinished snapshot that
// RemoveStaleStores has found, or an empty string.
func (d *Dir) Unfinished() string { return d.unfinished }

// StoreNames returns the names of all store directories, the current one included.
func (d *Dir) StoreNames() ([]string, error) {
	names, err := d.fs.List(d.path)
	if err != nil {
		return nil, fmt.Errorf("list the data directory %s: %w", d.path, err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !isStoreName(name) }), nil
}
