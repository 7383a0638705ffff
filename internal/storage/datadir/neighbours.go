package datadir

import (
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Neighbours looks at no more than maxSiblings names, and returns no more than maxNeighbours.
const maxSiblings, maxNeighbours = 1000, 5

// Neighbours returns the directories with data of Holdfast or etcd in which or beside which root lies. One of them may be
// what the operator has meant. It leaves out those of members with one of the names in except, and what it cannot read.
func Neighbours(fs vfs.FS, root string, except []string) (paths []string) {
	root = absolute(fs, root)
	candidates := []string{fs.PathDir(root)}
	names, _ := fs.List(candidates[0])
	slices.Sort(names)
	for _, name := range names[:min(len(names), maxSiblings)] {
		candidates = append(candidates, fs.PathJoin(candidates[0], name))
	}
	for _, path := range candidates {
		if info, err := fs.Stat(path); err != nil || !info.IsDir() || path == root || len(paths) == maxNeighbours {
			continue
		}
		c, _ := Survey(fs, path)
		d := &Dir{fs: fs, path: c.locate(fs, path, false)}
		if found, _ := d.readFormat(); (found || c.Etcd) && d.path != root && !slices.Contains(except, d.name) {
			paths = append(paths, path)
		}
	}
	return paths
}
