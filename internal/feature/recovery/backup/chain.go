package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Chain is a full backup and the incremental ones that continue it, oldest first. It cannot be
// restored if its first file has a Problem, as it has if the full backup is missing.
type Chain []File

// Usable returns the files of the chain before the first unusable one.
func (c Chain) Usable() Chain {
	if i := slices.IndexFunc(c, func(f File) bool { return f.Problem != nil }); i >= 0 {
		return c[:i]
	}
	return c
}

// Whole reports whether all files of the chain are usable.
func (c Chain) Whole() bool { return len(c.Usable()) == len(c) }

// Newest returns the last header of the chain that can be read. It is zero if there is none.
func (c Chain) Newest() Header {
	for _, f := range slices.Backward(c) {
		if f.hasHeader() {
			return f.Header
		}
	}
	return Header{}
}

func (c Chain) last() *File { return &c[len(c)-1] }

// Hash reads the usable files completely, and sets the Problem of the first one that is damaged or cannot be read. It
// needs no key. The error is that of ctx.
func (c Chain) Hash(ctx context.Context, fs vfs.FS, dir string) error {
	for i := range c.Usable() {
		problem := c[i].hash(ctx, fs, dir)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if problem != nil {
			c[i].Problem = problem
			break
		}
	}
	return nil
}

// List returns the chains in a directory in the order of Histories, oldest first. It reads only the headers and the
// ends of the files, except that it reads compressed files completely. It does not take the lock.
func List(fs vfs.FS, path string) (chains []Chain, err error) {
	entries, err := fs.List(path)
	if err != nil {
		return nil, fmt.Errorf("look for backups: %w", err)
	}
	for _, history := range Histories(chainsOf(fs, path, entries, 0)) {
		chains = append(chains, history...)
	}
	return chains, nil
}

// chainsOf returns the chains of the backups among the entries of a directory, by the numbers of their last files. Of a
// compressed file whose number is below checkFrom it reads only the header: such files are never pruned, and reaching
// their end means reading them all.
func chainsOf(fs vfs.FS, path string, entries []string, checkFrom uint64) (chains []Chain) {
	copies := map[string][]string{} // by the uncompressed name, which comes first
	for _, name := range slices.Sorted(slices.Values(entries)) {
		if namePattern().MatchString(name) {
			copies[uncompressedName(name)] = append(copies[uncompressedName(name)], name)
		}
	}
	byNumber := func(a, b string) int { return cmp.Or(cmp.Compare(numberIn(a), numberIn(b)), strings.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(copies), byNumber) {
		for _, f := range backupsAmong(fs, path, copies[name], checkFrom) {
			chains = appendFile(chains, f)
		}
	}
	return chains
}

// backupsAmong returns the backups in files whose names differ only in the endings of compression programs. Usually all
// are copies of one backup, and the result is the first usable copy, or else the first with its Problem. But a file with
// another header is another backup, which got the same number after the directory was lost.
func backupsAmong(fs vfs.FS, path string, names []string, checkFrom uint64) (backups []File) {
	for _, name := range names {
		isCopy := func(f File) bool {
			return slices.ContainsFunc(backups, func(b File) bool { return b.Problem == nil && b.Header == f.Header })
		}
		if len(backups) > 0 && isCopy(readCopy(fs, path, name, true, true)) {
			continue // the header shows that without unpacking the file
		}
		compressed := name != uncompressedName(name)
		f := readCopy(fs, path, name, compressed, compressed && len(names) == 1 && numberIn(name) < checkFrom)
		same := slices.IndexFunc(backups, func(b File) bool {
			return !b.hasHeader() || !f.hasHeader() || b.Header == f.Header
		})
		if same < 0 {
			backups = append(backups, f)
		} else if backups[same].Problem != nil && f.Problem == nil {
			f.compressed = backups[same].compressed
			backups[same] = f
		}
	}
	return backups
}

// readCopy reads the header of a file, and its end unless headerOnly is set.
func readCopy(fs vfs.FS, path, name string, compressed, headerOnly bool) File {
	f := File{Name: name, compressed: compressed, headerOnly: headerOnly}
	f.Problem = f.withContent(fs, path, f.readHeaderAndFooter)
	if f.Problem == nil && fileName(&f.Header) != uncompressedName(name) {
		f.Problem = fmt.Errorf("%w: it was called %s", ErrUnlinked, fileName(&f.Header))
	}
	return f
}

// appendFile adds a file to the chain that it continues, and moves that chain to the end. A full backup begins a new
// chain. So does an incremental one that continues none, and it gets the Problem ErrUnlinked.
func appendFile(chains []Chain, f File) []Chain {
	var chain Chain
	// Only the chains at the end can have the previous number.
	for i := len(chains) - 1; i >= 0 && numberIn(chains[i].last().Name)+1 >= numberIn(f.Name); i-- {
		if f.mayContinue(chains[i].last()) {
			chain = chains[i]
			chains = slices.Delete(chains, i, i+1)
			break
		}
	}
	if f.Problem == nil && !f.IsFull() && (chain == nil || chain.last().Problem != nil) {
		f.Problem = ErrUnlinked
	}
	return append(chains, append(chain, f))
}

// mayContinue reports whether f is the incremental backup after previous. For two usable files, hash, cluster and
// revision prove that. An unusable file is placed by what is left of it, and nothing is restored through it (K2).
func (f *File) mayContinue(previous *File) bool {
	switch {
	case namedFull(f.Name) || numberIn(f.Name) != numberIn(previous.Name)+1:
		return false
	case !f.hasHeader() || !previous.hasHeader():
		return true
	}
	sumUnknown := previous.Sum == Sum{}
	return (sumUnknown || f.Previous == previous.Sum) && f.Cluster == previous.Cluster && f.Since == previous.Revision
}

// hasHeader reports whether the header of the file could be read.
func (f *File) hasHeader() bool { return f.Number != 0 }

// FirstMissing returns the first number that is missing in the sequence of backup files, or 0. A gap after a chain with
// compressed files, or with other master keys than the next chain, does not count: Prune spares such chains and deletes
// later ones. For the same reason, no gap between chains counts in a directory with several histories.
func FirstMissing(chains []Chain) uint64 {
	if len(Histories(chains)) > 1 {
		return 0
	}
	chains = byNumber(chains)
	for i := 1; i < len(chains); i++ {
		earlier, later := chains[i-1], chains[i]
		otherKeys := earlier[0].Encrypted && !slices.Equal(earlier[0].Masters(), later[0].Masters())
		last := numberIn(earlier.last().Name)
		if !otherKeys && !earlier.hasCompressed() && missingBetween(last, numberIn(later[0].Name)) {
			return last + 1
		}
	}
	return 0
}

// byNumber returns a copy of chains that is sorted by the numbers of their last files.
func byNumber(chains []Chain) []Chain {
	return slices.SortedStableFunc(slices.Values(chains), func(a, b Chain) int {
		return cmp.Compare(numberIn(a.last().Name), numberIn(b.last().Name))
	})
}

// hasCompressed reports whether a file of the chain exists only in a form that a user has compressed.
func (c Chain) hasCompressed() bool {
	return slices.ContainsFunc(c, func(f File) bool { return f.compressed })
}
