package datadir

import (
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// HasData reports whether path has any data of a Holdfast or etcd member, complete or not. It changes nothing.
func HasData(fs vfs.FS, path string) (bool, error) {
	names, err := listIfExists(fs, path)
	files := []string{formatName, storeName, markerName, restoringName, quarantineName, logName, memberName}
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(files, name) || isStoreName(name) }), err
}
