package backup

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/decompress"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/lazy"
)

const (
	lockName   = "LOCK"
	tempSuffix = ".part"
)

// namePattern matches the names of the files: number, kind, and the endings that compression programs have added.
var namePattern = lazy.Regexp(`^([0-9]{6,19})-(full|changes)\.backup((?:\.(?:` + decompress.Extensions + `))*)$`)

func fileName(h *Header) string {
	what := "changes"
	if h.IsFull() {
		what = "full"
	}
	return fmt.Sprintf("%06d-%s.backup", h.Number, what)
}

func uncompressedName(name string) string {
	return strings.TrimSuffix(name, namePattern().FindStringSubmatch(name)[3])
}

// Dir is a directory of backups that is locked for writing.
type Dir struct {
	fs     vfs.FS
	path   string
	lock   io.Closer
	chains []Chain
	unread []string // the names of the backups before chains; see ReadAll

	// See UseKeys.
	ring      *crypt.Keyring
	key       *crypt.DataKey
	wrappings []crypt.Wrapping
}

// Open creates the directory if it does not exist, locks it against other writers, and deletes the files of
// interrupted runs. It reads only the last chain. The errors are ErrInUse and those of the file system.
func Open(fs vfs.FS, path string) (*Dir, error) {
	if err := directory.MakeDir(fs, path); err != nil {
		return nil, fmt.Errorf("make the directory for backups: %w", err)
	}
	lock, err := directory.Take(fs, path, lockName)
	if errors.Is(err, directory.ErrHeld) || errors.Is(err, directory.ErrHeldHere) {
		return nil, fmt.Errorf("%s: %w", path, ErrInUse)
	} else if err != nil {
		return nil, fmt.Errorf("lock the directory for backups: %w", err)
	}
	entries, err := fs.List(path)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("look for backups: %w", err), lock.Close())
	}
	for _, name := range entries {
		if final, unfinished := strings.CutSuffix(name, tempSuffix); unfinished && namePattern().MatchString(final) && final == uncompressedName(final) {
			if err := fs.Remove(fs.PathJoin(path, name)); err != nil {
				return nil, errors.Join(fmt.Errorf("remove an unfinished backup: %w", err), lock.Close())
			}
		}
	}
	d := &Dir{fs: fs, path: path, lock: lock, unread: entries}
	d.readFrom(lastFull(entries), 0)
	return d, nil
}

// readFrom adds the chains of the unread files from a number on. The number is 0 or that of a full backup, so no chain
// is divided. checkFrom is that of chainsOf.
func (d *Dir) readFrom(number, checkFrom uint64) {
	var earlier, wanted []string
	for _, name := range d.unread {
		switch {
		case !namePattern().MatchString(name):
		case numberIn(name) < number:
			earlier = append(earlier, name)
		default:
			wanted = append(wanted, name)
		}
	}
	d.chains, d.unread = append(chainsOf(d.fs, d.path, wanted, checkFrom), d.chains...), earlier
}

// ReadAll adds the superseded chains to Chains. Without pruning their number grows for ever, so Open leaves them out.
func (d *Dir) ReadAll() { d.readFrom(0, math.MaxUint64) }

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

// Chains returns the chains that were read or written, by the numbers of their last files. That tells a writer which
// file to continue. Only Histories tells which backup is the newest.
func (d *Dir) Chains() []Chain { return d.chains }

// Last returns the last file. ok is false if there is none, or if its chain has an unusable file,
// so that the next backup cannot continue it.
func (d *Dir) Last() (f File, ok bool) {
	if len(d.chains) == 0 {
		return File{}, false
	}
	chain := d.chains[len(d.chains)-1]
	f = chain[len(chain)-1]
	return f, len(chain.Usable()) == len(chain)
}

// filesPerStart is how many numbers lie between those with which two new directories can begin.
const filesPerStart = 1_000_000

// firstNumber returns the number of the first file in a directory: the time in milliseconds, followed by 000001. So
// a directory that was lost and begins again overwrites no file in a copy of it.
func firstNumber(now time.Time) uint64 {
	const thirteenDigits = 10_000_000_000_000 // names have room for 19
	return uint64(max(now.UnixMilli(), 0))%thirteenDigits*filesPerStart + 1
}

// missingBetween reports whether files are missing between two numbers. Numbers of two starts have none between them.
func missingBetween(earlier, later uint64) bool {
	return later > earlier+1 && later/filesPerStart == earlier/filesPerStart
}

// lastFull returns the number of the last full backup among the entries of a directory, or 0.
func lastFull(entries []string) (number uint64) {
	for _, name := range entries {
		if namePattern().MatchString(name) && namedFull(name) {
			number = max(number, numberIn(name))
		}
	}
	return number
}

func namedFull(name string) bool { return namePattern().FindStringSubmatch(name)[2] == "full" }

// numberIn returns the number in the name of a file, which is known even if the file is damaged.
func numberIn(name string) uint64 {
	n, _ := strconv.ParseUint(namePattern().FindStringSubmatch(name)[1], 10, 64) // 19 digits fit
	return n
}
