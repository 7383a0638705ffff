package datadir

import (
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

// A copy of a data directory names the same outside log as the original. So the log's folder has the file OWNER, with the
// path of the directory that has last used it. A directory that was moved takes the log over, because the old path is gone.
const (
	ownerName  = "OWNER"
	ownerMagic = "holdfast data directory that uses this log"
)

// at returns a Dir that only reads and writes the text files in another folder.
func (d *Dir) at(path string) *Dir { return &Dir{fs: d.fs, root: path, path: path, options: d.options} }

// otherOwner returns the path of another data directory that uses the Raft log in folder, or "". That is the one which
// the folder's file OWNER names, provided that it still points to this folder.
func (d *Dir) otherOwner(folder string) string {
	owner, _ := d.at(folder).readList(ownerName, ownerMagic, "path") // a damaged file is written again
	if own := absolute(d.fs, d.path); len(owner) != 1 || owner[0] == own || isSameFolder(owner[0], own) {
		return ""
	}
	if used, _ := d.at(owner[0]).readLogFolder(); used != folder && !isSameFolder(used, folder) {
		return ""
	}
	return owner[0]
}

// checkOwnLog returns an error if the Raft log is in --wal-dir and another data directory uses it, as it does when this
// directory is a copy of that one.
func (d *Dir) checkOwnLog() error {
	if d.logFolder == "" {
		return nil
	}
	owner := d.otherOwner(d.logFolder)
	if owner == "" {
		return nil
	}
	return newOpenError(ErrAmbiguous, "%s and %s are copies of one data directory, and the log in %s belongs to the second. To start the first beside it, "+
		"copy that folder into another directory too, and give that as --wal-dir. If the data directory was moved, remove or rename %s.",
		d.path, owner, d.logFolder, owner)
}

// claimLogFolder records this directory as the owner of its outside log. A full disk must not stop the start.
func (d *Dir) claimLogFolder() {
	own, folder := []string{absolute(d.fs, d.path)}, d.at(d.logFolder)
	if owner, _ := folder.readList(ownerName, ownerMagic, "path"); slices.Equal(owner, own) {
		return
	}
	if err := folder.writeSealed(ownerName, encodeList(ownerMagic, own, "path")); err != nil {
		d.warn("A copy of this data directory would write into its log: %v.", err)
	}
}

// absolute returns a path that does not depend on the working directory, which only the real disk has.
func absolute(fs vfs.FS, path string) string {
	if abs, err := filepath.Abs(path); err == nil && directory.OnDisk(fs) {
		return abs
	}
	return filepath.Clean(path)
}
