package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/decompress"
	"holdfast/internal/lib/directory"
)

const (
	lockName   = "LOCK"
	tempSuffix = ".part"
)

// namePattern matches the names of the files: number, kind, and the endings that compression programs have added.
var namePattern = regexp.MustCompile(`^([0-9]{6,19})-(full|changes)\.backup((?:\.(?:` + decompress.Extensions + `))*)$`)

func fileName(h *Header) string {
	what := "changes"
	if h.IsFull() {
		what = "full"
	}
	return fmt.Sprintf("%06d-%s.backup", h.Number, what)
}

func uncompressedName(name string) string {
	return strings.TrimSuffix(name, namePattern.FindStringSubmatch(name)[3])
}

// Chain is a full backup and the incremental ones that continue it, oldest first. It cannot be
// restored if its first file has a Problem or is incremental.
type Chain []File

// Usable returns the files of the chain before the first unusable one.
func (c Chain) Usable() Chain {
	if i := slices.IndexFunc(c, func(f File) bool { return f.Problem != nil }); i >= 0 {
		return c[:i]
	}
	return c
}

// List returns the chains in a directory, oldest first. It reads only the headers and the ends of
// the files, except that it reads compressed files completely. It does not take the lock.
func List(fs vfs.FS, path string) ([]Chain, error) {
	entries, err := fs.List(path)
	if err != nil {
		return nil, fmt.Errorf("look for backups: %w", err)
	}
	return chainsOf(fs, path, entries, 0), nil
}

// lastFull returns the number of the last full backup among the entries of a directory, or 0.
func lastFull(entries []string) (number uint64) {
	for _, name := range entries {
		if match := namePattern.FindStringSubmatch(name); match != nil && match[2] == "full" {
			number = max(number, numberIn(name))
		}
	}
	return number
}

// chainsOf returns the chains of the backups among the entries of a directory. Of a compressed file whose number is
// below checkFrom it reads only the header: such files are never pruned, and reaching their end means reading them all.
func chainsOf(fs vfs.FS, path string, entries []string, checkFrom uint64) (chains []Chain) {
	copies := map[string][]string{} // by the uncompressed name, which comes first
	for _, name := range slices.Sorted(slices.Values(entries)) {
		if namePattern.MatchString(name) {
			copies[uncompressedName(name)] = append(copies[uncompressedName(name)], name)
		}
	}
	byNumber := func(a, b string) int { return cmp.Or(cmp.Compare(numberIn(a), numberIn(b)), strings.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(copies), byNumber) {
		chains = appendFile(chains, firstUsableCopy(fs, path, copies[name], checkFrom))
	}
	return chains
}

// firstUsableCopy returns the first intact copy of a backup file, judged by its header and footer. names are the copies, the
// uncompressed one first if it exists. If none is intact, it returns the first with its Problem set.
func firstUsableCopy(fs vfs.FS, path string, names []string, checkFrom uint64) File {
	var copies []File
	for _, name := range names {
		f := File{Name: name, compressed: names[0] != uncompressedName(name)}
		f.headerOnly = f.compressed && len(names) == 1 && numberIn(name) < checkFrom
		if f.Problem = f.withContent(fs, path, f.readHeaderAndFooter); f.Problem == nil && fileName(&f.Header) != uncompressedName(name) {
			f.Problem = fmt.Errorf("%w: it was called %s", ErrUnlinked, fileName(&f.Header))
		}
		if copies = append(copies, f); f.Problem == nil {
			return f
		}
	}
	return copies[0]
}

// appendFile adds a file to the last chain, or begins a new chain if it is a full backup or the first file. An incremental backup
// that does not continue the file before it, by hash, cluster and revision, is added with the Problem ErrUnlinked.
func appendFile(chains []Chain, f File) []Chain {
	if kind := namePattern.FindStringSubmatch(f.Name)[2]; len(chains) == 0 || kind == "full" {
		if f.Problem == nil && !f.IsFull() {
			f.Problem = ErrUnlinked
		}
		return append(chains, Chain{f})
	}
	chain := &chains[len(chains)-1]
	last := (*chain)[len(*chain)-1]
	sumFits := last.headerOnly || f.Previous == last.Sum
	continues := sumFits && f.Cluster == last.Cluster && f.Since == last.Revision
	if f.Problem == nil && (last.Problem != nil || !continues) {
		f.Problem = ErrUnlinked
	}
	*chain = append(*chain, f)
	return chains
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
		if final, unfinished := strings.CutSuffix(name, tempSuffix); unfinished && namePattern.MatchString(final) && final == uncompressedName(final) {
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
		case !namePattern.MatchString(name):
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

// Chains returns the chains that were read or written, oldest first.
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

// numberIn returns the number in the name of a file, which is known even if the file is damaged.
func numberIn(name string) uint64 {
	n, _ := strconv.ParseUint(namePattern.FindStringSubmatch(name)[1], 10, 64) // 19 digits fit
	return n
}

// restorable reports whether the full backup of a chain is usable. Older chains are deleted on the strength of the
// answer, so it reads the end of the file if ReadAll has not.
func (d *Dir) restorable(chain Chain) bool {
	if full := chain[0]; full.Problem == nil && full.headerOnly {
		return firstUsableCopy(d.fs, d.path, []string{full.Name}, 0).Problem == nil
	}
	return len(chain.Usable()) > 0
}

// verify reads the usable files of a chain completely, and returns why one of them cannot be restored.
func (d *Dir) verify(ctx context.Context, chain Chain) error {
	for _, f := range chain.Usable() {
		if err := f.Unlock(ctx, d.ring); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		if err := f.EachRecord(d.fs, d.path, func(_, _ []byte) error { return ctx.Err() }); err != nil {
			return err
		}
	}
	return nil
}

// Prune deletes the chains (a full backup with its incremental ones) before the last n that can be restored, and returns the
// deleted names. It spares what a user has compressed: such copies, and a whole chain if one of its files exists only compressed.
// A chain that the given keys do not open neither counts nor goes, because the keys may be the wrong ones; locked names the first
// file of each old chain that stays for that reason. Nor does a chain count or go for which foreign is true.
// If the newest chain that counts is damaged, Prune deletes nothing and returns ErrDamaged.
func (d *Dir) Prune(ctx context.Context, n int, foreign func(Chain) bool) (removed, locked []string, err error) {
	d.ReadAll()
	firstKept := len(d.chains)
	var kept []Chain // those that count, newest first
	for ; firstKept > 0 && len(kept) < n; firstKept-- {
		if chain := d.chains[firstKept-1]; !foreign(chain) && !chain.locked(ctx, d.ring) && d.restorable(chain) {
			kept = append(kept, chain)
		}
	}
	var spared []Chain
	for _, chain := range d.chains[:firstKept] {
		if foreign(chain) || slices.ContainsFunc(chain, func(f File) bool { return f.compressed }) {
			spared = append(spared, chain)
			continue
		}
		if chain.locked(ctx, d.ring) {
			spared, locked = append(spared, chain), append(locked, chain[0].Name)
			continue
		}
		if len(removed) == 0 && len(kept) > 0 {
			// Only the ends of the kept files were checked so far, so the old chains may be the only intact ones.
			// Most runs have nothing to delete, and do not pay for this read.
			if err := d.verify(ctx, kept[0]); err != nil {
				return nil, locked, fmt.Errorf("no old backup was removed: %w", err)
			}
		}
		for i := len(chain) - 1; i >= 0; i-- { // last first, so that what remains is still a chain
			name := uncompressedName(chain[i].Name)
			if err := d.fs.Remove(d.fs.PathJoin(d.path, name)); err != nil {
				return removed, locked, fmt.Errorf("remove an old backup: %w", err)
			}
			removed = append(removed, name)
		}
	}
	d.chains = append(spared, d.chains[firstKept:]...)
	if len(removed) == 0 {
		return nil, locked, nil
	}
	return removed, locked, directory.SyncDir(d.fs, d.path)
}
