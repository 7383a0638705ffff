package datadir

import (
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// No more than maxSiblings names are looked at, and Neighbours returns no more than maxNeighbours.
const maxSiblings, maxNeighbours = 1000, 5

// Neighbours returns the directories with data of Holdfast or etcd in which or beside which root lies. One of them may be
// what the operator has meant. It leaves out those of members with one of the names in except, and what it cannot read.
func Neighbours(fs vfs.FS, root string, except []string) (paths []string) {
	for d := range neighbours(fs, root) {
		if len(paths) < maxNeighbours && !slices.Contains(except, d.name) {
			paths = append(paths, d.root)
		}
	}
	return paths
}

// StoppedSoleMember returns a neighbour of root that nobody uses, and whose member has never met another and has these
// peer URLs, or "". It opens no store, so it needs no key. The URLs show in the member's id, which must be one of ids,
// or in the record of where it has served.
func StoppedSoleMember(fs vfs.FS, root string, urls []string, ids []ident.MemberID) string {
	for d := range neighbours(fs, root) {
		if d.identity.Member == 0 { // etcd's
			continue
		}
		met, _ := d.Incarnations()
		served, _ := d.ServedAt()
		servedHere := slices.ContainsFunc(served, func(url string) bool { return slices.Contains(urls, url) })
		if len(met) > 0 || !servedHere && !slices.Contains(ids, d.identity.Member) {
			continue
		}
		if _, err := fs.Stat(d.join(lockName)); err != nil { // taking the lock would create it, with this user as owner
			return d.root
		}
		if lock, err := d.lockIn(d.path); err == nil {
			_ = lock.Close()
			return d.root
		}
	}
	return ""
}

// neighbours yields the directories with data in which or beside which root lies. They are not locked, and only their
// file FORMAT has been read.
func neighbours(fs vfs.FS, root string) iter.Seq[*Dir] {
	root = absolute(fs, root)
	candidates := []string{fs.PathDir(root)}
	names, _ := fs.List(candidates[0])
	slices.Sort(names)
	for _, name := range names[:min(len(names), maxSiblings)] {
		candidates = append(candidates, fs.PathJoin(candidates[0], name))
	}
	return func(yield func(*Dir) bool) {
		for _, path := range candidates {
			if info, err := fs.Stat(path); err != nil || !info.IsDir() || path == root {
				continue
			}
			c, _ := Survey(fs, path)
			d := &Dir{fs: fs, root: path, path: c.locate(fs, path, false), options: Options{ReadOnly: true}}
			if found, _ := d.readFormat(); (found || c.Etcd) && d.path != root && !yield(d) {
				return
			}
		}
	}
}
