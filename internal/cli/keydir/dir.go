package keydir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/lazy"
)

// The names in a Dir, beside those of its versions.
const (
	// Current is the link to the latest version.
	Current = "current"
	// Live is the folder for programs that watch their files.
	Live       = "live"
	nextLink   = ".next"            // becomes Current
	lockFile   = ".holdfast-export" // also says that the folder is ours
	doneFile   = ".reloaded"        // names the version and the command that has succeeded for it
	sourceFile = ".source"          // see source
	modelsDir  = ".private"         // see keepModels
)

var (
	// versionName matches the folder of a version: its revision, and a random part, because a restore repeats
	// revisions.
	versionName = lazy.Regexp(`^rev-\d+-[0-9A-Z]{8}$`)
	// scratchName matches what is not yet whole, or no longer needed.
	scratchName = lazy.Regexp(`^\.scratch-[0-9A-Z]{8}$`)
)

// Spec says what a Dir is for.
type Spec struct {
	Prefix     string
	MayBeEmpty bool     // a prefix without keys is a version
	Command    []string // which accepts each version, or nil
}

// Dir is a folder with versions of a prefix. It is a real folder, so a container that mounts it sees each new version.
type Dir struct {
	Spec
	path     string // absolute
	root     *os.Root
	lock     io.Closer   // nil if Reclaim has lost the folder
	locked   fs.FileInfo // of lockFile
	accepted string      // the last version for which the command has succeeded
	passed   string      // the last version that the check has passed in this process
	refused  string      // the current version, if the check has refused it
}

// Open locks the folder at path, which must be new, empty or a Dir of the same prefix. Only its owner can enter a new
// one. The error is directory.ErrHeld if another process has the folder.
func Open(path string, spec Spec) (d *Dir, err error) {
	if runtime.GOOS == "windows" {
		return nil, errors.New("a folder needs a system that can replace a link atomically, which Windows cannot")
	}
	d = &Dir{Spec: spec}
	if d.path, err = absolute(path); err != nil {
		return nil, err
	}
	if err := d.take(false); err != nil {
		return nil, err
	}
	return d, nil
}

// take locks and opens the folder that has d's path now. isOurs says that d has had this folder before.
func (d *Dir) take(isOurs bool) (err error) {
	if err := directory.MakeDir(vfs.Default, d.path); err != nil {
		return err
	}
	if !isOurs {
		if err := checkOurs(d.path); err != nil {
			return err
		}
	}
	lock, err := directory.Take(vfs.Default, d.path, lockFile)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return errors.Join(err, lock.Close())
	}
	locked, err := root.Stat(lockFile)
	if err == nil {
		err = checkPrefix(root, d.Prefix)
	}
	if err != nil {
		return errors.Join(err, root.Close(), lock.Close())
	}
	if d.root != nil {
		_ = d.root.Close() // nothing is written through a folder's descriptor
	}
	d.root, d.lock, d.locked = root, lock, locked
	if d.Command != nil {
		d.accepted, _ = d.readMark()
	}
	return nil
}

// checkOurs refuses a folder that has files, and none of export's.
func checkOurs(path string) error {
	names, err := vfs.Default.List(path)
	if err != nil {
		return err
	}
	// NFS renames a file that is deleted while it is open.
	names = slices.DeleteFunc(names, func(name string) bool {
		return name == "lost+found" || strings.HasPrefix(name, ".nfs")
	})
	// A job that deletes old files may have taken the lock's. The name of a version alone could be anybody's.
	target, _ := os.Readlink(filepath.Join(path, Current))
	if len(names) > 0 && !slices.Contains(names, lockFile) && !versionName().MatchString(target) {
		return fmt.Errorf("it has files that export has not written, such as %q: give a new or empty folder", names[0])
	}
	return nil
}

// Reclaim takes the folder anew if somebody has emptied, removed or replaced it. After an error, d writes nothing until
// Reclaim has succeeded.
func (d *Dir) Reclaim() error {
	if now, err := os.Stat(filepath.Join(d.path, lockFile)); err == nil && d.lock != nil && os.SameFile(now, d.locked) {
		return nil
	}
	if d.lock != nil { // it also covers the folder itself, so it would keep this process out
		_ = d.lock.Close()
		d.lock = nil
	}
	opened, _ := d.root.Stat(".") // a folder that cannot be found is not the same as any
	named, _ := os.Stat(d.path)
	return d.take(os.SameFile(opened, named))
}

// Close releases the folder.
func (d *Dir) Close() error {
	if d.lock == nil {
		return d.root.Close()
	}
	return errors.Join(d.root.Close(), d.lock.Close())
}

// Version returns the name of the current version, or "" if there is none.
func (d *Dir) Version() string {
	if d.lock == nil {
		return ""
	}
	return versionIn(d.root)
}

func versionIn(root *os.Root) string {
	if name, err := root.Readlink(Current); err == nil && versionName().MatchString(name) {
		return name
	}
	return ""
}

// Has reports whether the current version has a file for a key.
func (d *Dir) Has(key string) bool {
	name := key[len(d.Prefix):]
	return checkName(name) == "" && isRegular(d.root, Current+"/"+name)
}

// Sweep removes all versions but the current one and the last that the command has accepted (D4), and nothing else
// (D3). It goes on after a failure, such as that of a file that is open on NFS.
func (d *Dir) Sweep() error {
	if d.lock == nil {
		return nil
	}
	entries, failure := readFolder(d.root, ".")
	current := d.Version()
	for _, entry := range entries {
		name := entry.Name()
		isReplaced := versionName().MatchString(name) && name != current && name != d.accepted
		if isReplaced || scratchName().MatchString(name) {
			failure = cmp.Or(failure, d.root.RemoveAll(name))
		}
	}
	return failure
}
