package keydir

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cli/keyfile"
	"holdfast/internal/lib/directory"
)

// The names in a Dir, beside those of its versions.
const (
	// Current is the link to the latest version.
	Current  = "current"
	nextLink = ".next"            // becomes Current
	lockFile = ".holdfast-export" // also says that the folder is ours
	doneFile = ".reloaded"        // names the version and the command that has succeeded for it
)

// versionName matches the folder of a version: its revision, and a random part, because a restore repeats revisions.
var versionName = regexp.MustCompile(`^rev-\d+-[0-9A-Z]{8}$`)

// Dir is a folder with versions of a prefix. It is a real folder, so a container that mounts it sees each new version.
type Dir struct {
	path   string
	root   *os.Root
	lock   io.Closer
	locked fs.FileInfo // of lockFile
}

// Open locks the folder at path, which must be new, empty or a Dir. Only its owner can enter a new one. The error is
// directory.ErrHeld if another process has the folder.
func Open(path string) (*Dir, error) {
	if runtime.GOOS == "windows" {
		return nil, errors.New("a folder needs a system that can replace a link atomically, which Windows cannot")
	}
	if err := directory.MakeDir(vfs.Default, path); err != nil {
		return nil, err
	}
	names, err := vfs.Default.List(path)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "lost+found" })
	if len(names) > 0 && !slices.Contains(names, lockFile) {
		return nil, fmt.Errorf("it has files that export has not written, such as %q: give a new or empty folder", names[0])
	}
	d := &Dir{path: path}
	if d.lock, err = directory.Take(vfs.Default, path, lockFile); err != nil {
		return nil, err
	}
	if d.root, err = os.OpenRoot(path); err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	if d.locked, err = d.root.Stat(lockFile); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Close releases the folder.
func (d *Dir) Close() error { return errors.Join(d.root.Close(), d.lock.Close()) }

// IsGone reports whether somebody has removed or replaced the folder since Open.
func (d *Dir) IsGone() bool {
	now, err := os.Stat(filepath.Join(d.path, lockFile))
	return err != nil || !os.SameFile(now, d.locked)
}

// Version returns the name of the current version, or "" if there is none.
func (d *Dir) Version() string {
	if name, err := d.root.Readlink(Current); err == nil && versionName.MatchString(name) {
		return name
	}
	return ""
}

// Update makes the keys, which are those of a prefix at a revision, the current version. It returns the number of files
// that it has written, which is 0 if the current version has these contents already.
func (d *Dir) Update(prefix string, revision int64, keys keyfile.Source) (files int, err error) {
	previous := d.Version()
	if current, err := d.root.OpenRoot(previous); err == nil {
		same, err := holds(current, prefix, keys)
		if current.Close(); same || err != nil {
			return 0, err
		}
	}
	// Older versions go first. That also frees the space of one that a crash has left unfinished.
	if err := d.removeVersionsExcept(previous); err != nil {
		return 0, err
	}
	name := fmt.Sprintf("rev-%d-%s", revision, rand.Text()[:8])
	if files, err = d.write(name, prefix, keys); err != nil {
		return 0, errors.Join(err, d.root.RemoveAll(name))
	}
	return files, d.publish(name)
}

func (d *Dir) write(name, prefix string, keys keyfile.Source) (files int, err error) {
	if err := d.root.Mkdir(name, 0o755); err != nil {
		return 0, err
	}
	version, err := d.root.OpenRoot(name)
	if err != nil {
		return 0, err
	}
	defer version.Close()
	return writeVersion(version, prefix, keys)
}

// publish makes a whole version the current one (D1). The first sync keeps a power cut from saving the link without the
// name of its folder. The second makes the link durable before a command acts on it.
func (d *Dir) publish(name string) error {
	if err := d.root.RemoveAll(nextLink); err != nil {
		return err
	}
	if err := errors.Join(d.root.Symlink(name, nextLink), syncOne(d.root, ".")); err != nil {
		return err
	}
	if err := d.root.Rename(nextLink, Current); err != nil {
		return err
	}
	return syncOne(d.root, ".")
}

// removeVersionsExcept removes all versions but one, and nothing else (D3).
func (d *Dir) removeVersionsExcept(keep string) error {
	return walk(d.root, ".", func(name string, _ fs.DirEntry) error {
		if name != keep && versionName.MatchString(name) {
			if err := d.root.RemoveAll(name); err != nil {
				return err
			}
		}
		return fs.SkipDir
	})
}

// IsReloaded reports whether MarkReloaded was called for the current version and this command.
func (d *Dir) IsReloaded(command []string) bool {
	want := d.mark(command)
	mark, err := readAtMost(d.root, doneFile, len(want)+1)
	return err == nil && string(mark) == want
}

// MarkReloaded records that the command has succeeded for the current version. It needs no sync: a mark that is lost or
// torn only repeats the command.
func (d *Dir) MarkReloaded(command []string) error {
	return d.root.WriteFile(doneFile, []byte(d.mark(command)), 0o644)
}

// mark has only a hash of the command, whose arguments may be secret.
func (d *Dir) mark(command []string) string {
	return fmt.Sprintf("%s %x\n", d.Version(), sha256.Sum256(fmt.Appendf(nil, "%q", command)))
}
