package keydir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// inotify resolves a link once, so a program that watches Current stays at its first version. Live is a real folder, in
// the layout of the kubelet's volumes, which such programs are made for:
//
//	live/..rev-7-ABCDEFGH/   a copy of the version
//	live/..data              a link to that copy, replaced in one step
//	live/NAME                a link to ..data/NAME, for each name at the top of the version
//
// The copy has files of its own, and no hard links: a program that watches one file learns of a change only when that
// file is gone, and the version may have to stay (D4).

// copyOf returns the path of the copy of a version.
func copyOf(version string) string { return path.Join(Live, ".."+version) }

// stagedCopy is the name of a copy in a scratch folder.
const stagedCopy = "copy"

// HasLive reports whether the folder Live exists.
func (d *Dir) HasLive() bool {
	_, err := os.Lstat(filepath.Join(d.path, Live))
	return err == nil
}

// liveVersion returns the version that Live shows, or "".
func (d *Dir) liveVersion() string {
	target, _ := d.root.Readlink(path.Join(Live, dataLink)) // it is missing before the first version
	return strings.TrimPrefix(target, "..")
}

// Complete makes Live show the current version, as it may not after a crash. It also makes a file private in both, if
// it is in one (D5).
func (d *Dir) Complete() error {
	version := d.Version()
	if version == "" {
		return nil
	}
	var err error
	if d.liveVersion() == version {
		err = d.arrangeLive(version)
	} else {
		err = d.withScratch(func(scratch string) error {
			if err := d.stageCopy(scratch, version); err != nil {
				return err
			}
			return d.installCopy(scratch, version)
		})
	}
	if err != nil {
		return err
	}
	return errors.Join(d.keepPrivate(version, copyOf(version)), d.keepPrivate(copyOf(version), version))
}

// stageCopy copies a version into a scratch folder, where no program sees it grow.
func (d *Dir) stageCopy(scratch, version string) error {
	staged := path.Join(scratch, stagedCopy)
	if err := errors.Join(d.makeLive(), d.root.Mkdir(staged, 0o755)); err != nil {
		return err
	}
	to, err := d.root.OpenRoot(staged)
	if err != nil {
		return err
	}
	defer to.Close()
	err = walk(d.root, version, func(name string, entry fs.DirEntry) error {
		inCopy := name[len(version)+1:]
		if entry.IsDir() {
			return to.Mkdir(inCopy, 0o755)
		}
		if !entry.Type().IsRegular() { // no key's (D2)
			return nil
		}
		content, err := d.root.ReadFile(name)
		if err != nil {
			return err
		}
		return createFile(to, inCopy, content)
	})
	if err != nil {
		return err
	}
	return errors.Join(d.keepPrivate(version, staged), syncAll(to))
}

func (d *Dir) makeLive() error {
	err := d.root.Mkdir(Live, 0o755)
	if !errors.Is(err, fs.ErrExist) {
		return errors.Join(err, syncOne(d.root, "."))
	}
	if info, err := d.root.Lstat(Live); err != nil || info.IsDir() {
		return err
	}
	return fmt.Errorf("export needs the name %q for a folder: remove what has that name now", Live)
}

// installCopy makes Live show the copy in a scratch folder.
func (d *Dir) installCopy(scratch, version string) error {
	// A crash can have left the copy, without the link that leads to it.
	if err := d.discard(copyOf(version)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := d.root.Rename(path.Join(scratch, stagedCopy), copyOf(version)); err != nil {
		return err
	}
	link := path.Join(Live, dataLink)
	if err := replaceLink(d.root, link, link+"_tmp", ".."+version); err != nil {
		return err
	}
	return d.arrangeLive(version)
}

// arrangeLive gives each name of the version its link, and then removes the links and copies of other versions. It
// changes nothing that is right already, because each change wakes the programs.
func (d *Dir) arrangeLive(version string) error {
	wanted, err := readFolder(d.root, copyOf(version))
	if err != nil {
		return err
	}
	changed, linked := false, map[string]bool{}
	for _, entry := range wanted {
		name := path.Join(Live, entry.Name())
		if linked[name] = true; isVolumeName(entry.Name()) || isDataLink(d.root, name) {
			continue
		}
		// An editor may have replaced the link by a file, which would never change again.
		if err := d.discard(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := d.root.Symlink(path.Join(dataLink, entry.Name()), name); err != nil {
			return err
		}
		changed = true
	}
	present, err := readFolder(d.root, Live)
	if err != nil {
		return err
	}
	for _, entry := range present {
		name := path.Join(Live, entry.Name())
		copied, isCopy := strings.CutPrefix(entry.Name(), "..")
		switch {
		case isCopy && versionName().MatchString(copied) && copied != version:
			changed, err = true, d.discard(name)
		case !linked[name] && isDataLink(d.root, name):
			changed, err = true, d.root.Remove(name)
		}
		if err != nil {
			return err
		}
	}
	if !changed {
		return nil
	}
	return syncOne(d.root, Live)
}

// discard takes a name out of Live in one step, so that no program reads a part of a folder. That also works for a file
// that is open on NFS, which Sweep removes later.
func (d *Dir) discard(name string) error {
	scratch := newScratchName()
	if err := d.root.Rename(name, scratch); err != nil {
		return err
	}
	_ = d.root.RemoveAll(scratch)
	return nil
}
