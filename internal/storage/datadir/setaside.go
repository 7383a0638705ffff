package datadir

import (
	"fmt"
	"slices"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/lazy"
)

// removingMagic is the first line of the file REMOVING. Its contents are one line, "folder" and a name in removed/.
const removingMagic = "holdfast member whose files are being moved"

var removingLine = lazy.Regexp(`^folder ([0-9a-f]+(?:-[0-9]+)?)$`)

// SetAside moves the files of the member into a new folder of removed/, which is then a data directory itself, and
// returns its path. Nothing is deleted. The log and the store must be closed, and afterwards this Dir can only be closed.
// After an error or a crash, the next Open finds the member untouched or finishes the move (D7).
func (d *Dir) SetAside() (path string, err error) {
	d.mustBeInitialized()
	d.mustBeWritable()
	taken, err := listIfExists(d.fs, d.join(removedName))
	if err != nil {
		return "", err
	}
	folder := d.identity.Member.String()
	for n := 2; slices.Contains(taken, folder); n++ {
		folder = fmt.Sprintf("%v-%d", d.identity.Member, n)
	}
	if err := d.writeSealed(removingName, seal(removingMagic, "folder "+folder)); err != nil {
		return "", err
	}
	return d.fs.PathJoin(d.join(removedName), folder), d.finishSetAside()
}

// finishSetAside moves the files of a member that the cluster has removed into the folder that the file REMOVING names,
// and then removes that file. It can be repeated after a crash.
func (d *Dir) finishSetAside() error {
	content, _, err := d.readSealed(removingName)
	if err != nil {
		return err
	}
	lines, err := unseal(removingMagic, d.join(removingName), content)
	if err != nil {
		return err
	}
	if len(lines) != 1 || !removingLine().MatchString(lines[0]) {
		return &Corruption{d.join(removingName), lineOffset(content, 2), "there must be one line, \"folder\" and a member's id"}
	}
	to := d.fs.PathJoin(d.join(removedName), removingLine().FindStringSubmatch(lines[0])[1])
	if d.options.ReadOnly {
		return newOpenError(ErrAmbiguous, "The files of a removed member were being moved from %s to %s. Start the member, which finishes that.", d.path, to)
	}
	names, err := listIfExists(d.fs, d.path)
	if err != nil {
		return err
	}
	for _, folder := range []string{d.join(removedName), to} {
		if err := directory.MakeDir(d.fs, folder); err != nil {
			return fmt.Errorf("make %s: %w", folder, err)
		}
	}
	slices.Sort(names)
	for _, name := range names {
		// The placeholder that keeps etcd out stays if it is the file member. As member/snap/db it moves too, because
		// alone it would be taken for the rest of a partial copy.
		placeholder := name == snapName && d.Nested()
		ownFolder := name == spoolName || name == recordName || placeholder
		own := ownFolder || isMemberData(name) || isMarker(name)
		if !own || hasTrait(name, neverSetAside) {
			continue
		}
		if err := d.fs.Rename(d.join(name), d.fs.PathJoin(to, name)); err != nil {
			return fmt.Errorf("move the files of a removed member to %s: %w", to, err)
		}
	}
	// The new names must be durable before the old ones are gone, and both before REMOVING is.
	if err := directory.SyncDir(d.fs, to); err != nil {
		return err
	}
	if err := d.sync(); err != nil {
		return err
	}
	return d.removeMark(removingName)
}

// SetAsideCopies returns the folders that SetAside has made and no operator has deleted, in order. Unlike most methods,
// it may run concurrently with any other.
func (d *Dir) SetAsideCopies() (paths []string, err error) {
	names, err := listIfExists(d.fs, d.join(removedName))
	slices.Sort(names)
	for _, name := range names {
		paths = append(paths, d.fs.PathJoin(d.join(removedName), name))
	}
	return paths, err
}

// SetAsideBytes returns the size of the files in those folders, without what cannot be read. It may run concurrently
// with any other method.
func (d *Dir) SetAsideBytes() int64 { return d.bytesBelow(d.join(removedName), maxSetAsideDepth) }

// maxSetAsideDepth covers removed/ID/store-N/incoming, and ends a loop of symbolic links.
const maxSetAsideDepth = 4

// bytesBelow returns the size of the files in a directory, down to a depth of directories.
func (d *Dir) bytesBelow(dir string, depth int) (bytes int64) {
	names, _ := d.fs.List(dir)
	for _, name := range names {
		path := d.fs.PathJoin(dir, name)
		switch info, err := d.fs.Stat(path); {
		case err != nil:
		case !info.IsDir():
			bytes += info.Size()
		case depth > 1:
			bytes += d.bytesBelow(path, depth-1)
		}
	}
	return bytes
}
