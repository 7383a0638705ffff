package keydir

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"holdfast/internal/lib/platform"
)

// keepPrivate makes all that is in the folder "to" at least as private as its namesake in the folder "from" (D5).
func (d *Dir) keepPrivate(from, to string) error {
	if err := d.narrow(from, to); err != nil {
		return err
	}
	return walk(d.root, to, func(name string, _ fs.DirEntry) error {
		return d.narrow(path.Join(from, name[len(to):]), name)
	})
}

// narrow takes from a file or folder the rights of the group and of others that its model lacks. It then also gives it
// the model's owner and group, because a private file is of use only to them.
func (d *Dir) narrow(model, name string) error {
	want, err := d.root.Lstat(model)
	if err != nil { // there is none, or a file has the name of its folder
		return nil
	}
	has, err := d.root.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) { // a program has removed a file of its own
		return nil
	} else if err != nil {
		return err
	}
	if has.Mode().Type() != want.Mode().Type() || has.Mode().Type() == fs.ModeSymlink {
		return nil
	}
	excess := has.Mode() &^ want.Mode() & 0o077
	// Under a strict umask a file is private from the start, and only its owner tells whom it is for.
	givenAway := want.Mode()&0o004 == 0 && !d.hasUsualOwner(want) && d.hasUsualOwner(has)
	if excess == 0 && !givenAway {
		return nil
	}
	if uid, gid, ok := platform.Owner(want); ok && d.root.Lchown(name, int(uid), int(gid)) != nil {
		excess |= 0o070 // the group may be another one than the model's
	}
	return d.root.Chmod(name, has.Mode()&^excess)
}

// hasUsualOwner reports whether a file has the owner and group of those that export creates, such as its lock.
func (d *Dir) hasUsualOwner(file fs.FileInfo) bool {
	uid, gid, _ := platform.Owner(file)
	usualUID, usualGID, _ := platform.Owner(d.locked)
	return uid == usualUID && gid == usualGID
}

// modelOf returns the path of the empty file or folder that keeps the mode and owner of a name without a key.
func modelOf(name string) string {
	return path.Join(modelsDir, fmt.Sprintf("%x", sha256.Sum256([]byte(name))))
}

// keepModels makes a model of all that is private in the current version or its copy, and that the new version lacks.
// So a secret that is deleted and put again does not come back readable (D5).
func (d *Dir) keepModels(current, next string) error {
	if err := d.dropModels(current); err != nil {
		return err
	}
	return errors.Join(d.makeModels(current, next), d.makeModels(copyOf(current), next))
}

// dropModels removes the models of the names that have come back, because their mode or owner may have been changed
// since. A crash loses nothing: the version stays the current one until makeModels has run.
func (d *Dir) dropModels(current string) error {
	_, noModels := d.root.Lstat(modelsDir)
	if _, missing := d.root.Lstat(current); noModels != nil || missing != nil {
		return nil
	}
	err := walk(d.root, current, func(name string, _ fs.DirEntry) error {
		return d.root.RemoveAll(modelOf(name[len(current)+1:]))
	})
	return errors.Join(err, syncOne(d.root, modelsDir))
}

// makeModels does the work of keepModels for one folder.
func (d *Dir) makeModels(from, to string) error {
	usual, err := d.root.Lstat(to) // its mode shows the umask
	if _, missing := d.root.Lstat(from); err != nil || missing != nil {
		return err
	}
	return walk(d.root, from, func(old string, entry fs.DirEntry) error {
		name := old[len(from)+1:]
		info, err := entry.Info()
		if _, absent := d.root.Lstat(path.Join(to, name)); err != nil || absent == nil {
			return nil // a program has removed a file of its own, or the name stays
		}
		narrower := usual.Mode()&^info.Mode()&0o044 != 0
		givenAway := info.Mode()&0o004 == 0 && !d.hasUsualOwner(info)
		if !narrower && !givenAway {
			return nil
		}
		return d.makeModel(old, modelOf(name), info.IsDir())
	})
}

// makeModel makes a durable model that is as private as a file or folder. One that exists only becomes more private.
func (d *Dir) makeModel(of, model string, isDir bool) error {
	err := d.root.MkdirAll(modelsDir, 0o700)
	if err == nil && isDir {
		err = d.root.Mkdir(model, 0o755)
	} else if err == nil {
		err = createFile(d.root, model, nil)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(d.narrow(of, model), syncOne(d.root, modelsDir), syncOne(d.root, "."))
}

// followModels makes all that comes back in a new version as private as its model.
func (d *Dir) followModels(version string) error {
	if _, err := d.root.Lstat(modelsDir); err != nil {
		return nil // nothing private has ever left
	}
	return walk(d.root, version, func(staged string, _ fs.DirEntry) error {
		name := staged[len(version)+1:]
		if _, err := d.root.Lstat(path.Join(Current, name)); err == nil {
			return nil // the file itself says how private it is by now
		}
		return d.narrow(modelOf(name), staged)
	})
}
