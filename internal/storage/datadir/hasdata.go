package datadir

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// HasData reports whether path has any data of a Holdfast or etcd member, complete or not. It changes nothing.
func HasData(fs vfs.FS, path string) (bool, error) {
	names, err := fs.List(path)
	switch {
	case oserror.IsNotExist(err) || isNotDirectory(err):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("check the data directory %s: %w", path, err)
	}
	return slices.ContainsFunc(names, func(name string) bool {
		switch name {
		case formatName, storeName, markerName, restoringName, quarantineName, logName, "member":
			return true
		}
		return isStoreName(name)
	}), nil
}
