package datadir

import (
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// HasData reports whether path has any data of a Holdfast or etcd member, complete or not. It changes nothing.
func HasData(fs vfs.FS, path string) (bool, error) {
	names, err := listIfExists(fs, path)
	isData := func(name string) bool { return hasTrait(name, showsData) || name == logName || isStoreName(name) }
	return slices.ContainsFunc(names, isData), err
}
