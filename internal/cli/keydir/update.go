package keydir

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"holdfast/internal/cli/keyfile"
)

// A CheckError says that the check has refused a version.
type CheckError struct {
	Content [sha256.Size]byte // is the same whenever the files are
	Reason  string
}

func (e *CheckError) Error() string { return ErrRefused.Error() + ": " + e.Reason }

// Update makes the keys, which are those of the prefix at a revision, the current version, unless that has their
// contents already. check may be nil. It gets the absolute path of a new version, and can refuse it with an error.
func (d *Dir) Update(revision int64, keys keyfile.Source,
	check func(dir string) error) (changed bool, files int, err error) {
	if same, err := d.holds(keys); err != nil {
		return false, 0, err
	} else if same {
		if err := d.checkCurrent(check); err != nil {
			return false, 0, err
		}
		return false, 0, d.Complete()
	}
	// Older versions go first, to free their space. One that cannot be removed must not hold back the new one.
	_ = d.Sweep()
	scratch, err := d.newScratch()
	if err != nil {
		return false, 0, err
	}
	name := fmt.Sprintf("rev-%d-%s", revision, rand.Text()[:8])
	defer func() { // Sweep repeats a removal that fails here, and reports it
		_ = d.root.RemoveAll(scratch)
		if d.Version() != name {
			_ = d.root.RemoveAll(name)
		}
	}()
	written, err := d.write(scratch, name, keys)
	if err != nil {
		return false, 0, err
	}
	if check != nil {
		if err := check(filepath.Join(d.path, name)); err != nil {
			return false, 0, &CheckError{Content: written.content, Reason: err.Error()}
		}
	}
	d.passed = name
	// All that needs much room comes before the first link changes, so that a full disk leaves both at the old version.
	if err := d.stageCopy(scratch, name); err != nil {
		return false, 0, err
	}
	if err := errors.Join(d.reserveMark(), d.writeSource(scratch, name, written.names)); err != nil {
		return false, 0, err
	}
	if err := replaceLink(d.root, Current, nextLink, name); err != nil {
		return false, 0, err
	}
	return true, written.files, d.installCopy(scratch, name)
}

// checkCurrent checks a current version that an export without this check may have written. One that the command has
// accepted needs no check, so that its service starts again whatever the check depends on.
func (d *Dir) checkCurrent(check func(dir string) error) error {
	version := d.Version()
	if d.refused = ""; check == nil || version == d.passed || version == d.accepted {
		return nil
	}
	if err := check(filepath.Join(d.path, version)); err != nil {
		d.refused = version
		return &CheckError{Content: sha256.Sum256([]byte(version)), Reason: err.Error()}
	}
	d.passed = version
	return nil
}

// IsRefused reports whether the check has refused the version that was current before it was asked.
func (d *Dir) IsRefused() bool { return d.refused != "" && d.refused == d.Version() }

func newScratchName() string { return ".scratch-" + rand.Text()[:8] }

// newScratch makes a folder that only its owner can enter.
func (d *Dir) newScratch() (string, error) {
	name := newScratchName()
	return name, d.root.Mkdir(name, 0o700)
}

// holds reports whether the current version has the keys, and so has its copy if Live shows that.
func (d *Dir) holds(keys keyfile.Source) (bool, error) {
	version := d.Version()
	if version == "" {
		return false, nil
	}
	folders := []string{version}
	if d.liveVersion() == version {
		folders = append(folders, copyOf(version))
	}
	var roots []*os.Root
	for _, folder := range folders {
		root, err := d.root.OpenRoot(folder)
		if err != nil { // a version that cannot be read counts as different
			return false, nil
		}
		defer root.Close()
		roots = append(roots, root)
	}
	found, err := d.compare(keys, roots)
	if errors.Is(err, errDiffers) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if s, _ := readSource(d.root); s.Version == version {
		return s.Names == found.names, nil
	}
	// Without that record, any further file may be that of a deleted key.
	if files, err := countFiles(roots[0]); err != nil || files != found.files {
		return false, nil
	}
	return true, d.withScratch(func(scratch string) error { return d.writeSource(scratch, version, found.names) })
}

func (d *Dir) withScratch(do func(scratch string) error) error {
	scratch, err := d.newScratch()
	if err != nil {
		return err
	}
	defer func() { _ = d.root.RemoveAll(scratch) }() // Sweep repeats it
	return do(scratch)
}

// write writes a version. Nobody else can open its files before they are as private as those that they replace (D5).
func (d *Dir) write(scratch, name string, keys keyfile.Source) (written summary, err error) {
	staged := path.Join(scratch, name)
	if err := d.root.Mkdir(staged, 0o755); err != nil {
		return written, err
	}
	version, err := d.root.OpenRoot(staged)
	if err != nil {
		return written, err
	}
	defer version.Close()
	if written, err = d.writeFiles(version, keys); err != nil {
		return written, err
	}
	if previous := d.Version(); previous != "" {
		if err := d.keepModels(previous, staged); err != nil {
			return written, err
		}
		if err := errors.Join(d.keepPrivate(previous, staged), d.keepPrivate(copyOf(previous), staged)); err != nil {
			return written, err
		}
	}
	if err := d.followModels(staged); err != nil {
		return written, err
	}
	if err := syncAll(version); err != nil {
		return written, err
	}
	return written, d.root.Rename(staged, name)
}

// replaceLink makes a link lead to a whole version (D1), by way of a temporary link beside it. The first sync keeps a
// power cut from saving the link without the name of its target. The second makes the link durable before a command
// acts on it.
func replaceLink(root *os.Root, link, temporary, target string) error {
	if err := root.RemoveAll(temporary); err != nil {
		return err
	}
	if err := errors.Join(root.Symlink(target, temporary), syncOne(root, path.Dir(link))); err != nil {
		return err
	}
	if err := root.Rename(temporary, link); err != nil {
		return err
	}
	return syncOne(root, path.Dir(link))
}
