package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/internal/lib/directory"
)

// walDirMagic is the first line of the file WALDIR. Its contents are one line, "path" and a Go
// string literal: the folder that has the log and its lock.
const walDirMagic = "holdfast log outside the data directory"

// logFolderPrefix begins the name of that folder. The incarnation (the data directory's random id) follows, so that no
// two data directories get the same folder.
const logFolderPrefix = "holdfast-"

// UsableWALDir returns walDir, or "" if it names a place among the member's own files in root. An
// example is etcd's default, member/wal. A log there would be taken for the data of another member.
func UsableWALDir(root, walDir string) string {
	absRoot, rootErr := filepath.Abs(root)
	absDir, dirErr := filepath.Abs(walDir)
	inside, err := filepath.Rel(absRoot, absDir)
	if walDir == "" || rootErr != nil || dirErr != nil || err != nil {
		return walDir
	}
	if first, _, _ := strings.Cut(inside, string(filepath.Separator)); first == memberName || first == scratchName || isMemberData(first) {
		return ""
	}
	return walDir
}

// isSameFolder reports whether two paths lead to one folder, for example through a link.
func isSameFolder(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// readLogFolder returns the folder of a Raft log that is kept outside the data directory (--wal-dir), as the file
// WALDIR records it, or "" without that file.
func (d *Dir) readLogFolder() (string, error) {
	return d.readItem(walDirName, walDirMagic, "path", IsLogFolder)
}

// leadsToLog reports whether an entry of the data directory contains the log, because --wal-dir has named it.
func (d *Dir) leadsToLog(name string) bool {
	folder, _ := d.readLogFolder() // findLogFolder reports the error
	for ; folder != filepath.Dir(folder); folder = filepath.Dir(folder) {
		if isSameFolder(folder, d.join(name)) {
			return true
		}
	}
	return false
}

func encodeLogFolder(path string) []byte {
	return encodeList(walDirMagic, []string{path}, "path")
}

func (d *Dir) writeLogFolder(path string) error {
	return d.writeSealed(walDirName, encodeLogFolder(path))
}

// logFolderFor returns the absolute path of the log's folder in Options.WALDir.
func (d *Dir) logFolderFor(incarnation uint64) (string, error) {
	return filepath.Abs(d.fs.PathJoin(d.options.WALDir, fmt.Sprintf("%s%x", logFolderPrefix, incarnation)))
}

// makeLogFolder creates the folder of a new member's log. It records the folder first, so that an
// interrupted Init leaves nothing behind.
func (d *Dir) makeLogFolder(incarnation uint64) error {
	folder, err := d.logFolderFor(incarnation)
	if err != nil {
		return err
	}
	if err := d.writeLogFolder(folder); err != nil {
		return err
	}
	if err := directory.MakeDir(d.fs, d.fs.PathJoin(folder, logName)); err != nil {
		return fmt.Errorf("make the log's folder in --wal-dir: %w", err)
	}
	return d.useLogFolder(folder)
}

// useLogFolder locks the folder of a Raft log outside the data directory, and records this directory as its owner. It
// refuses a log that another data directory owns, because a copy of a directory names the same folder.
func (d *Dir) useLogFolder(folder string) (err error) {
	if err := directory.Pin(d.fs, folder); err != nil {
		return fmt.Errorf("check the log's folder in --wal-dir: %w", err)
	}
	if d.logLock, err = d.lockIn(folder); err != nil {
		return err
	}
	d.logFolder = folder
	if d.options.ReadOnly {
		return nil
	}
	if err := d.checkOwnLog(); err != nil {
		return err
	}
	d.claimLogFolder()
	return nil
}

// findLogFolder finds and locks the Raft log if it is outside the data directory. It uses the folder that the file
// WALDIR records, unless the operator has moved or copied the log to --wal-dir; then it records the new place. It never
// moves a log itself.
func (d *Dir) findLogFolder() error {
	recorded, err := d.readLogFolder()
	if err != nil {
		return err
	}
	hasLog := func(folder string) bool {
		_, err := d.fs.Stat(d.fs.PathJoin(folder, logName))
		return err == nil
	}
	folder := recorded
	if d.options.WALDir != "" {
		wanted, err := d.logFolderFor(d.identity.Incarnation)
		switch {
		case err != nil:
			return err
		case wanted == recorded || isSameFolder(wanted, recorded): // unchanged
		case recorded != "" && hasLog(wanted) && d.otherOwner(recorded) != "": // this directory is a copy; the recorded log is the original's
			folder = wanted
		case recorded != "" && hasLog(recorded) && hasLog(wanted):
			// One may be outdated.
			return newOpenError(ErrAmbiguous, "The member in %s has two logs: %s, which it has used so far, and %s in --wal-dir. "+
				"Move away the one that it must not use.", d.root, recorded, wanted)
		case !hasLog(d.path) && (recorded == "" || !hasLog(recorded)) && hasLog(wanted): // the log was moved
			folder = wanted
		default:
			current := d.join(logName)
			if recorded != "" {
				current = d.fs.PathJoin(recorded, logName)
			}
			d.warn("--wal-dir is %s, but the member keeps using its log in %s. To move the log, stop the member and move that folder to %s.",
				d.options.WALDir, current, d.fs.PathJoin(wanted, logName))
		}
	}
	if folder == "" {
		return nil
	}
	if !hasLog(folder) {
		return newOpenError(ErrUnpaired, "The log of the member in %s belongs in %s, but is not there. Mount its disk at that path, or start the member "+
			"with --wal-dir set to the directory to which %s was moved."+exportAdvice, d.root, folder, d.fs.PathBase(folder))
	}
	if err := d.useLogFolder(folder); err != nil || folder == recorded || d.options.ReadOnly {
		return err
	}
	return d.writeLogFolder(folder)
}

// removeLogFolder removes the folder in --wal-dir that an interrupted Init has made for the Raft log, and then the file
// WALDIR that names it.
func (d *Dir) removeLogFolder() error {
	folder, err := d.readLogFolder()
	if err != nil || folder == "" {
		return err
	}
	if _, err := d.fs.Stat(folder); err == nil {
		if err := d.fs.RemoveAll(folder); err != nil {
			return fmt.Errorf("remove the unfinished %s: %w", folder, err)
		}
	}
	return d.removeMark(walDirName)
}

// warnOfOtherLogs warns about logs in Options.WALDir that belong to other data directories.
func (d *Dir) warnOfOtherLogs() {
	if d.options.WALDir == "" {
		return
	}
	names, _ := d.fs.List(d.options.WALDir) // Init creates a missing directory
	slices.Sort(names)
	for _, name := range names {
		if strings.HasPrefix(name, logFolderPrefix) && name != d.fs.PathBase(d.logFolder) {
			d.warn("%s is the log of another data directory.", d.fs.PathJoin(d.options.WALDir, name))
		}
	}
}
