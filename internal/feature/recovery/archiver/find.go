package archiver

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// A line is the archive's folder for one unbroken history. A part is a file of changes, and a base one with the whole
// state. A mark is an id in the Raft log; each file names one. A local record is in this member's store only.

// followerState is what a follower knows of the archive that the leader writes.
type followerState struct {
	line *archive.Line // nil if none was found
	last archive.File  // the part that leads furthest, or the zero File
	end  archive.Point
}

// lineMatch is the line that this store has most recently been part of.
type lineMatch struct {
	line      archive.Line // has no ObjectStore if there is none
	end       archive.Moment
	mine      bool // a writer of this cluster has written its end
	continues bool // the store has the end of the line in its past, and this member may add to the line
	empty     bool // the line has no file
}

// findLine looks for the line of this store. Marks order the lines: a store knows the mark with which its line began, or that of a
// later file. Unusable files do not stop it. What they held is written again, or a base follows.
//
// It fails if a line that the keys do not open may be the line of this store, or if they open none of the encrypted lines (T8).
func (a *Archiver) findLine(ctx context.Context) (lineMatch, error) {
	f, err := a.findLineExcept(ctx, archive.LineFolder(a.mark))
	if archive.IsLocked(err) {
		err = a.refuseLocked(err)
	}
	return f, err
}

// findLineExcept is findLine for any goroutine. It ignores the folder beginning while that has no files.
func (a *Archiver) findLineExcept(ctx context.Context, beginning string) (f lineMatch, err error) {
	lines, err := archive.Lines(ctx, a.ObjectStore, a.keys)
	if err != nil {
		return f, err
	}
	best, lockedRank := -1, -1
	var locked, foreign error // about a line that may be of this cluster, and about one of another
	opened := false
	for _, line := range lines {
		files, err := line.Files(ctx)
		if err != nil {
			return f, err
		}
		if len(files) == 0 && line.Folder == beginning {
			continue // this member is about to begin it
		}
		var head archive.Head
		var end archive.Moment
		readErr := line.Unlock(ctx)
		if readErr == nil {
			head, end, readErr = line.Newest(ctx, files)
		}
		if readErr != nil && !errors.Is(readErr, archive.ErrEmpty) && !archive.IsLocked(readErr) {
			return f, readErr
		}
		marks, err := a.Node.BackupMarks()
		if err != nil {
			return f, err
		}
		rank := max(markAt(marks, head.Mark), slices.IndexFunc(marks, func(m machine.BackupMark) bool { return archive.LineFolder(m.ID) == line.Folder }))
		opened = opened || line.Encrypted() && !archive.IsLocked(readErr)
		switch {
		case archive.IsLocked(readErr):
			cluster, err := line.Cluster(ctx)
			if err != nil {
				return f, err
			}
			if cluster != 0 && cluster != a.Node.ClusterID() && rank < 0 {
				foreign = readErr
			} else if rank >= lockedRank {
				locked, lockedRank = readErr, rank
			}
		case rank > best || rank == best && rank >= 0 && f.end.Point.Before(end.Point):
			ahead := slices.ContainsFunc(files, func(file archive.File) bool { return a.isBehind(file.Until) })
			writable := line.Encrypted() || a.keys == nil
			best, f = rank, lineMatch{line, end, markAt(marks, head.Mark) >= 0, writable && !ahead && a.hasInHistory(marks, head, end), len(files) == 0}
		}
	}
	if locked != nil && (lockedRank >= best || !f.line.Encrypted()) {
		return lineMatch{}, locked
	}
	if foreign != nil && !opened {
		return lineMatch{}, foreign
	}
	return f, nil
}

// markAt returns where a mark is among marks, or -1.
func markAt(marks []machine.BackupMark, id uint64) int {
	return slices.IndexFunc(marks, func(m machine.BackupMark) bool { return m.ID == id && id != 0 })
}

// isBehind reports whether the store has not reached a point.
func (a *Archiver) isBehind(p archive.Point) bool {
	applied := a.Node.Applied()
	return applied.Revision < p.Revision || applied.Position.Index < p.Index
}

// hasInHistory reports whether the end of a file is a past state of this store. It is not if the members' disks were rolled back
// since, or if a copy of them has written the file.
func (a *Archiver) hasInHistory(marks []machine.BackupMark, head archive.Head, end archive.Moment) bool {
	if markAt(marks, head.Mark) < 0 || a.isBehind(end.Point) {
		return false
	}
	same, known := a.Node.HasEntry(ident.Position{Index: end.Point.Index, Term: end.Term})
	return same || !known
}

// errShared means that a cluster with another past writes into the line.
var errShared = errors.New("a copy of this cluster has written into its line, so a new line begins")

// checkForeignWriter checks whether a cluster with another history has continued the line since this member's last part, and leaves the line if so. A copy
// of a member's disk does that if it starts while this cluster is idle, because to the copy that looks like a restart.
func (a *Archiver) checkForeignWriter(ctx context.Context, t *lineWriter) error {
	parts, err := t.line.FilesAfter(ctx, archive.Part, t.checkedFile)
	if err != nil {
		return err
	}
	for _, f := range parts {
		if strings.HasPrefix(f.Unique, a.writerID()) || !t.first.Before(f.Until) {
			continue
		}
		head, end, err := t.line.Newest(ctx, []archive.File{f})
		if errors.Is(err, archive.ErrEmpty) {
			continue
		}
		if err != nil {
			return err
		}
		own, err := a.hasInHistoryAfterSync(ctx, head, end)
		if err != nil {
			return err
		}
		if !own {
			return a.abandonLine(t)
		}
	}
	if n := len(parts); n > 0 {
		t.checkedFile = archive.File{After: parts[n-1].After, Until: parts[n-1].After}
	}
	t.checkedAt = a.Clock.Now()
	return nil
}

// hasInHistoryAfterSync is hasInHistory for a member that may have lost the leadership unknowingly. Proposing a mark brings it up to
// date.
func (a *Archiver) hasInHistoryAfterSync(ctx context.Context, head archive.Head, end archive.Moment) (bool, error) {
	for marked := false; ; marked = true {
		marks, err := a.Node.BackupMarks()
		if err != nil {
			return false, err
		}
		if own := a.hasInHistory(marks, head, end); own || marked {
			return own, nil
		}
		if _, err := a.Node.MarkBackup(ctx); err != nil {
			return false, fmt.Errorf("put a mark for the archive into the log: %w", err)
		}
	}
}

// abandonLine stops writing to a line for good. The error is errShared unless the store fails.
func (a *Archiver) abandonLine(t *lineWriter) error {
	if err := a.Node.WithStore(AbandonLine); err != nil {
		return err
	}
	a.Logger.Error("a cluster with a different history has written into the line of this one, probably a copy of a member's disk; give it another --archive",
		zap.String("archive", a.Location), zap.String("line", t.line.Folder))
	a.stopWriting()
	a.mark, a.lineWriter = 0, nil
	return errShared
}

// pollProgress reads how far the leader has written the archive, so that this follower can compact.
func (a *Archiver) pollProgress(ctx context.Context) error {
	s := &a.follower
	if s.line == nil || a.Clock.Now()-a.advancedAt > warnAfter {
		// The leader may have begun another line meanwhile.
		f, err := a.findLine(ctx)
		if err != nil || !f.mine {
			return err
		}
		*s = followerState{line: &f.line, end: f.end.Point}
		a.setArchived(f.end)
		return a.saveLine(f.line)
	}
	parts, err := s.line.FilesAfter(ctx, archive.Part, s.last)
	if err != nil {
		return err
	}
	if len(parts) > 0 {
		s.last = parts[len(parts)-1]
	}
	if s.end.Before(s.last.Until) {
		r, err := s.line.Open(ctx, &s.last)
		if err != nil {
			s.line = nil
			return ignoreUnusable(err) // the leader handles unusable files
		}
		s.end = s.last.Until
		a.setArchived(r.Moments[len(r.Moments)-1])
	} else if a.Node.Applied().Revision <= s.end.Revision {
		a.advancedAt = a.Clock.Now() // there is nothing to wait for
	}
	return nil
}

// The local record with the line that was last seen:
//
//	m "local/archive" 00  ->  version (1 byte) | length of the folder (1 byte) | folder | place | crc32c (4, big endian)
//
// The version is 2 if this member has a key, or has seen an encrypted line. Older releases ignore such a record, so they have no line to which they
// could add plain files from their spool.
const (
	plainRecord     = 1
	encryptedRecord = 2
)

var (
	recordKey = store.LocalKey("archive")
)

var errMissing = errors.New("the archive is missing")

// abandonKey is that of a local record without a value. While it is there, the member continues no line.
var abandonKey = store.LocalKey("archive-leave")

// AbandonLine makes the member of a store begin a new line when it next leads, because the cluster that wrote the old one may still run.
func AbandonLine(db *store.DB) error {
	return updateLocal(func() error { return errors.Join(db.Set(abandonKey, nil, pebble.NoSync), db.Flush()) })
}

// updateLocal runs do, which writes local records, and converts a failure of the store to an error.
func updateLocal(do func() error) (err error) {
	defer store.Recover(&err)
	return store.WrapRead("record the archive's position", do())
}

// updateStore is updateLocal for the member's current store.
func (a *Archiver) updateStore(do func(*store.DB) error) error {
	return updateLocal(func() error { return a.Node.WithStore(do) })
}

// readLocal returns a local record.
func (a *Archiver) readLocal(key []byte) (value []byte, there bool, err error) {
	h, err := a.Node.Hold()
	if err != nil {
		return nil, false, err
	}
	defer h.Release()
	return store.Get(h.DB.DB, key, "read the archive's position")
}

// saveLine records the line in this member's store.
func (a *Archiver) saveLine(line archive.Line) error {
	a.knownLine.Store(&line)
	if a.keys != nil {
		return a.saveFolder(line.Folder, encryptedRecord)
	}
	return a.saveFolder(line.Folder, plainRecord)
}

func (a *Archiver) saveFolder(folder string, version byte) error {
	b := append([]byte{version, byte(len(folder))}, folder...)
	b = append(b, a.Location...)
	b = codec.Seal(b)
	before, _, err := a.readLocal(recordKey)
	if err != nil || slices.Equal(before, b) {
		return err
	}
	return a.updateStore(func(db *store.DB) error {
		err := db.Set(recordKey, b, pebble.NoSync)
		if err == nil && version == encryptedRecord && len(before) > 0 && before[0] == plainRecord {
			err = db.Flush() // a kill must not bring the plain record back
		}
		return err
	})
}

// savedLine returns the folder that saveLine has recorded for this location, or "". A damaged record counts as none.
func (a *Archiver) savedLine() (folder string, err error) {
	value, _, err := a.readLocal(recordKey)
	if err != nil {
		return "", err
	}
	end := len(value) - 4
	if end < 2 || value[0] != plainRecord && value[0] != encryptedRecord || codec.Checksum(value[:end]) != binary.BigEndian.Uint32(value[end:]) || 2+int(value[1]) > end {
		return "", nil
	}
	folder, place := string(value[2:2+value[1]]), string(value[2+value[1]:end])
	if place != a.Location {
		return "", nil
	}
	return folder, nil
}

// checkMounted refuses to begin a new line where this member has seen one that is gone: a directory that
// is not mounted looks like an empty one.
func (a *Archiver) checkMounted(ctx context.Context) error {
	folder, err := a.savedLine()
	if err != nil || folder == "" {
		return err
	}
	entries, err := a.ObjectStore.List(ctx, "", "")
	if err != nil {
		return err
	}
	if slices.ContainsFunc(entries, func(e objstore.Entry) bool { return e.Name == folder }) {
		return nil
	}
	return fmt.Errorf("%w: %s has no folder %s, where this cluster has written before; mount it, or make an empty folder of that name to start a new archive", errMissing, a.Location, folder)
}
