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

// A timeline is the archive's folder for one unbroken history. A segment is a file of changes, and a base backup one with the whole
// state. A backup ID is an id in the Raft log; each file names one. A local record is in this member's store only.

// followerState is what a follower knows of the archive that the leader writes.
type followerState struct {
	timeline *archive.Timeline // nil if none was found
	last     archive.File      // the segment that leads furthest, or the zero File
	end      archive.Position
}

// timelineMatch is the timeline that this store has most recently been part of.
type timelineMatch struct {
	timeline  archive.Timeline // has no ObjectStore if there is none
	end       archive.RestorePoint
	mine      bool // a writer of this cluster has written its end
	continues bool // the store has the end of the timeline in its past, and this member may add to the timeline
	empty     bool // the timeline has no file
}

// findTimeline looks for the timeline of this store. Backup IDs order the timelines: a store knows the backup ID with which its timeline began, or that of a
// later file. UnusableFile files do not stop it. What they held is written again, or a base backup follows.
//
// It fails if a timeline that the keys do not open may be the timeline of this store, or if they open none of the encrypted timelines (T8).
func (a *Archiver) findTimeline(ctx context.Context) (timelineMatch, error) {
	match, err := a.findTimelineExcept(ctx, archive.TimelineFolder(a.backupID))
	if archive.IsLocked(err) {
		err = a.refuseLocked(err)
	}
	return match, err
}

// findTimelineExcept is findTimeline for any goroutine. It ignores the folder beginning while that has no files.
func (a *Archiver) findTimelineExcept(ctx context.Context, beginning string) (match timelineMatch, err error) {
	timelines, err := archive.Timelines(ctx, a.ObjectStore, a.keys)
	if err != nil {
		return match, err
	}
	best, lockedRank := -1, -1
	var locked, foreign error // about a timeline that may be of this cluster, and about one of another
	opened := false
	for _, timeline := range timelines {
		files, err := timeline.Files(ctx)
		if err != nil {
			return match, err
		}
		if len(files) == 0 && timeline.Folder == beginning {
			continue // this member is about to begin it
		}
		var header archive.Header
		var end archive.RestorePoint
		readErr := timeline.Unlock(ctx)
		if readErr == nil {
			header, end, readErr = timeline.Newest(ctx, files)
		}
		if readErr != nil && !errors.Is(readErr, archive.ErrEmpty) && !archive.IsLocked(readErr) {
			return match, readErr
		}
		backups, err := a.Node.BackupMarks()
		if err != nil {
			return match, err
		}
		rank := max(indexOfBackup(backups, header.BackupID), slices.IndexFunc(backups, func(m machine.BackupMark) bool { return archive.TimelineFolder(m.ID) == timeline.Folder }))
		opened = opened || timeline.Encrypted() && !archive.IsLocked(readErr)
		switch {
		case archive.IsLocked(readErr):
			cluster, err := timeline.Cluster(ctx)
			if err != nil {
				return match, err
			}
			if cluster != 0 && cluster != a.Node.ClusterID() && rank < 0 {
				foreign = readErr
			} else if rank >= lockedRank {
				locked, lockedRank = readErr, rank
			}
		case rank > best || rank == best && rank >= 0 && match.end.Position.Before(end.Position):
			ahead := slices.ContainsFunc(files, func(file archive.File) bool { return a.isBehind(file.End) })
			writable := timeline.Encrypted() || a.keys == nil
			best, match = rank, timelineMatch{timeline, end, indexOfBackup(backups, header.BackupID) >= 0, writable && !ahead && a.hasInHistory(backups, header, end), len(files) == 0}
		}
	}
	if locked != nil && (lockedRank >= best || !match.timeline.Encrypted()) {
		return timelineMatch{}, locked
	}
	if foreign != nil && !opened {
		return timelineMatch{}, foreign
	}
	return match, nil
}

// indexOfBackup returns where a backup ID is among backup IDs, or -1.
func indexOfBackup(backups []machine.BackupMark, id uint64) int {
	return slices.IndexFunc(backups, func(m machine.BackupMark) bool { return m.ID == id && id != 0 })
}

// isBehind reports whether the store has not reached a position.
func (a *Archiver) isBehind(p archive.Position) bool {
	applied := a.Node.Applied()
	return applied.Revision < p.Revision || applied.Position.Index < p.Index
}

// hasInHistory reports whether the end of a file is a past state of this store. It is not if the members' disks were rolled back
// since, or if a copy of them has written the file.
func (a *Archiver) hasInHistory(backups []machine.BackupMark, header archive.Header, end archive.RestorePoint) bool {
	if indexOfBackup(backups, header.BackupID) < 0 || a.isBehind(end.Position) {
		return false
	}
	same, known := a.Node.HasEntry(ident.Position{Index: end.Position.Index, Term: end.Term})
	return same || !known
}

// errShared means that a cluster with another past writes into the timeline.
var errShared = errors.New("a copy of this cluster has written into its line, so a new line begins")

// checkForeignWriter checks whether a cluster with another history has continued the timeline since this member's last segment, and leaves the timeline if so. A copy
// of a member's disk does that if it starts while this cluster is idle, because to the copy that looks like a restart.
func (a *Archiver) checkForeignWriter(ctx context.Context, w *timelineWriter) error {
	segments, err := w.timeline.FilesAfter(ctx, archive.Segment, w.checkedFile)
	if err != nil {
		return err
	}
	for _, f := range segments {
		if strings.HasPrefix(f.Unique, a.writerID()) || !w.start.Before(f.End) {
			continue
		}
		header, end, err := w.timeline.Newest(ctx, []archive.File{f})
		if errors.Is(err, archive.ErrEmpty) {
			continue
		}
		if err != nil {
			return err
		}
		own, err := a.hasInHistoryAfterSync(ctx, header, end)
		if err != nil {
			return err
		}
		if !own {
			return a.abandonTimeline(w)
		}
	}
	if n := len(segments); n > 0 {
		w.checkedFile = archive.File{Start: segments[n-1].Start, End: segments[n-1].Start}
	}
	w.checkedAt = a.Clock.Now()
	return nil
}

// hasInHistoryAfterSync is hasInHistory for a member that may have lost the leadership unknowingly. Proposing a backup ID brings it up to
// date.
func (a *Archiver) hasInHistoryAfterSync(ctx context.Context, header archive.Header, end archive.RestorePoint) (bool, error) {
	for marked := false; ; marked = true {
		backups, err := a.Node.BackupMarks()
		if err != nil {
			return false, err
		}
		if own := a.hasInHistory(backups, header, end); own || marked {
			return own, nil
		}
		if _, err := a.Node.MarkBackup(ctx); err != nil {
			return false, fmt.Errorf("put a mark for the archive into the log: %w", err)
		}
	}
}

// abandonTimeline stops writing to a timeline for good. The error is errShared unless the store fails.
func (a *Archiver) abandonTimeline(w *timelineWriter) error {
	if err := a.Node.WithStore(AbandonTimeline); err != nil {
		return err
	}
	a.Logger.Error("a cluster with a different history has written into the line of this one, probably a copy of a member's disk; give it another --archive",
		zap.String("archive", a.Location), zap.String("line", w.timeline.Folder))
	a.stopWriting()
	a.backupID, a.timelineWriter = 0, nil
	return errShared
}

// pollProgress reads how far the leader has written the archive, so that this follower can compact.
func (a *Archiver) pollProgress(ctx context.Context) error {
	s := &a.follower
	if s.timeline == nil || a.Clock.Now()-a.advancedAt > warnAfter {
		// The leader may have begun another timeline meanwhile.
		match, err := a.findTimeline(ctx)
		if err != nil || !match.mine {
			return err
		}
		*s = followerState{timeline: &match.timeline, end: match.end.Position}
		a.setArchived(match.end)
		return a.saveTimeline(match.timeline)
	}
	segments, err := s.timeline.FilesAfter(ctx, archive.Segment, s.last)
	if err != nil {
		return err
	}
	if len(segments) > 0 {
		s.last = segments[len(segments)-1]
	}
	if s.end.Before(s.last.End) {
		r, err := s.timeline.Open(ctx, &s.last)
		if err != nil {
			s.timeline = nil
			return ignoreUnusable(err) // the leader handles unusable files
		}
		s.end = s.last.End
		a.setArchived(r.RestorePoints[len(r.RestorePoints)-1])
	} else if a.Node.Applied().Revision <= s.end.Revision {
		a.advancedAt = a.Clock.Now() // there is nothing to wait for
	}
	return nil
}

// The local record with the timeline that was last seen:
//
//	m "local/archive" 00  ->  version (1 byte) | length of the folder (1 byte) | folder | place | crc32c (4, big endian)
//
// The version is 2 if this member has a key, or has seen an encrypted timeline. Older releases ignore such a record, so they have no timeline to which they
// could add plain files from their spool.
const (
	plainRecord     = 1
	encryptedRecord = 2
)

var (
	recordKey = store.LocalKey("archive")
)

var errMissing = errors.New("the archive is missing")

// abandonKey is that of a local record without a value. While it is there, the member continues no timeline.
var abandonKey = store.LocalKey("archive-leave")

// AbandonTimeline makes the member of a store begin a new timeline when it next leads, because the cluster that wrote the old one may still run.
func AbandonTimeline(db *store.DB) error {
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

// saveTimeline records the timeline in this member's store.
func (a *Archiver) saveTimeline(timeline archive.Timeline) error {
	a.knownTimeline.Store(&timeline)
	if a.keys != nil {
		return a.saveFolder(timeline.Folder, encryptedRecord)
	}
	return a.saveFolder(timeline.Folder, plainRecord)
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

// savedFolder returns the folder that saveTimeline has recorded for this location, or "". A damaged record counts as none.
func (a *Archiver) savedFolder() (folder string, err error) {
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

// checkMounted refuses to begin a new timeline where this member has seen one that is gone: a directory that
// is not mounted looks like an empty one.
func (a *Archiver) checkMounted(ctx context.Context) error {
	folder, err := a.savedFolder()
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
