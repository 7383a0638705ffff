package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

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

var recordKey = store.LocalKey("archive")

var errMissing = errors.New("the archive is missing")

// abandonKey is that of a local record without a value. While it is there, the member continues no timeline.
var abandonKey = store.LocalKey("archive-leave")

// AbandonTimeline makes the member of a store begin a new timeline when it next leads, because the cluster that wrote the old one may still run.
func AbandonTimeline(db *store.DB) error {
	return updateLocal(func() error { return errors.Join(db.Set(abandonKey, nil, pebble.NoSync), db.Flush()) })
}

// MarkRecovered records the jump of a recovery, and that the store shares the timeline that it has last seen only up to
// there. The next timeline then tells that, as after a restore. So nobody takes the later revisions of the old one for
// this cluster's past.
func MarkRecovered(db *store.DB, jump archive.Jump) error {
	value, _, err := store.Get(db, recordKey, "read the archive's position")
	if err != nil {
		return err
	}
	return updateLocal(func() error {
		err := db.Set(archive.JumpKey, jump.Text(), pebble.NoSync)
		if folder, _ := decodeLocalRecord(value); folder != "" {
			err = errors.Join(err, db.Set(archive.RestoredKey, []byte(folder), pebble.NoSync),
				db.Set(archive.RestoredRevisionKey, fmt.Appendf(nil, "%d", jump.From), pebble.NoSync))
		}
		return errors.Join(err, db.Flush())
	})
}

// writeJump copies the jump that a recovery or a restore has recorded into a new timeline, unless that is known to
// follow another one of the same cluster. restored is the revision that it shares with its parent, or 0.
func (a *Archiver) writeJump(ctx context.Context, tl *archive.Timeline, parent string, restored ident.Revision) error {
	text, _, err := a.readLocal(archive.JumpKey)
	jump, recorded := archive.ParseJump(text)
	if err != nil || !recorded {
		return err
	}
	if parent != "" && restored != jump.From {
		return nil
	}
	return tl.WriteJump(ctx, jump)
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
	return store.Get(h.DB, key, "read the archive's position")
}

// saveTimeline records the timeline in this member's store.
func (a *Archiver) saveTimeline(timeline archive.Timeline) error {
	a.knownTimeline.Store(&timeline)
	if a.keys != nil {
		return a.saveFolder(timeline.Folder, encryptedRecord)
	}
	return a.saveFolder(timeline.Folder, plainRecord)
}

// saveFolder records in the local store which timeline this member has last seen at a.Location, unless it is recorded already.
// version is plainRecord or encryptedRecord; releases without encryption ignore the latter, and so cannot add plain files.
func (a *Archiver) saveFolder(folder string, version byte) error {
	b := codec.Seal(slices.Concat([]byte{version, byte(len(folder))}, []byte(folder), []byte(a.Location)))
	before, _, err := a.readLocal(recordKey)
	if err != nil || slices.Equal(before, b) {
		return err
	}
	return a.updateStore(func(db *store.DB) error {
		err := db.Set(recordKey, b, pebble.NoSync)
		// A kill must not bring a plain record back, and should not lose any. But a flush on a full disk stops the member.
		if err == nil && (a.Node.SpareDiskBytes() > 0 || version == encryptedRecord && len(before) > 0 && before[0] == plainRecord) {
			err = db.Flush()
		}
		return err
	})
}

// savedFolder returns the folder that saveTimeline has recorded for this location, or "". A damaged record counts as none.
func (a *Archiver) savedFolder() (string, error) {
	value, _, err := a.readLocal(recordKey)
	if folder, location := decodeLocalRecord(value); location == a.Location {
		return folder, err
	}
	return "", err
}

// decodeLocalRecord reads the record that saveFolder writes. Both results are empty if it is missing or damaged.
func decodeLocalRecord(value []byte) (folder, location string) {
	value, _ = codec.Unseal(value) // if the checksum is wrong, the first read fails
	in := codec.NewReader(value)
	version, name, place := in.Byte(), in.Bytes(uint64(in.Byte())), in.Rest()
	if in.Failed || version != plainRecord && version != encryptedRecord {
		return "", ""
	}
	return string(name), string(place)
}

// checkMounted refuses to begin a new timeline where this member, or else another, has seen one that is gone: a
// directory that is not mounted looks like an empty one.
func (a *Archiver) checkMounted(ctx context.Context) error {
	folder, err := a.savedFolder()
	if err == nil && folder == "" {
		folder, err = a.folderOfPeers(ctx)
	}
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
