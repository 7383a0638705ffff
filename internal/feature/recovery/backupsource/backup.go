// Package backupsource is the member's side of a backup: it marks the backup in the log, and reads its contents from a
// view of the store. Package backup has the files that a client writes.
//
// A store that has the mark of a backup continues that backup's history, so the next backup can be incremental.
//
// Use: Open, Send and Close, and then Confirm. The archive uses Mark and Marks.
package backupsource

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Node is a member as a backup needs it.
type Node interface {
	// Propose puts a command into the log, and returns when this member has applied it.
	Propose(ctx context.Context, c command.Command) (machine.Reply, error)
	// WithStore calls its argument while it holds the current store.
	WithStore(func(*store.DB) error) error
}

// Point identifies the state that a backup holds: the id of the mark that the backup left in
// the log, and the revision.
type Point struct {
	Mark     uint64
	Revision ident.Revision
}

// Backup is a view of the store that is sent to an operator. It is either whole or incremental:
// only the changes since an earlier backup.
type Backup struct {
	Point     Point          // where a later incremental backup can continue
	Since     ident.Revision // revision of the earlier backup; 0 if this one is whole
	Compacted ident.Revision
	Reason    string // why it is whole although an incremental one was requested

	source  *snapshot.Source
	known   map[uint64]bool // the marks in the store
	forgets bool            // older marks may have been dropped
}

// SameCluster reports whether the backup with a mark was taken of this cluster, and since its last restore. A copy of
// the cluster shares its series, so the series counts only when the store has forgotten marks.
func (b *Backup) SameCluster(mark uint64) bool {
	return b.known[mark] || b.forgets && command.SameSeries(mark, b.Point.Mark)
}

// Reasons for a whole backup, for people to read.
const (
	backupOfOther = "the cluster does not know the last backup: it was restored or rolled back since, or hundreds of other backups were taken"
	backupPurged  = "the member was purged or has received a snapshot since the last backup, which may hold deleted values"
	backupTooOld  = "more history was compacted since the last backup than is retained for backups, " +
		"or the member was short of disk space"
)

// Open opens a view of the store for a backup. With since, the backup is incremental if the store continues that
// earlier backup and its history reaches back far enough. Before it opens the view, Open puts a mark into the log,
// which needs a majority like every write. The errors are those of Propose and failures of the store.
// The backup counts as the last one only after Confirm.
func Open(ctx context.Context, n Node, since *Point) (*Backup, error) {
	marks, err := Marks(n)
	if err != nil {
		return nil, err
	}
	mark, known := command.BackupBegun|rand.Uint64()&^command.BackupTag, map[uint64]bool{}
	for _, m := range marks {
		if known[m.ID] = true; requested(m.ID) {
			mark = mark&^command.BackupSeries | m.ID&command.BackupSeries
		}
	}
	if err := proposeMark(ctx, n, mark); err != nil {
		return nil, err
	}
	var source *snapshot.Source
	err = n.WithStore(func(db *store.DB) (err error) {
		source, err = snapshot.Open(db, mark) // the view holds the store until it is closed
		return err
	})
	if err != nil {
		return nil, err
	}
	b := &Backup{source: source, known: known, forgets: len(marks) == machine.MaxBackups}
	b.Point = Point{mark, source.Header().Revision}
	if err := b.begin(since); err != nil {
		return nil, errors.Join(err, source.Close())
	}
	return b, nil
}

// Mark puts a new backup mark into the log, and returns it when this member's store knows it. id must be one that the
// member has never used. The mark differs from it if it looks like that of a client's backup.
func Mark(ctx context.Context, n Node, id uint64) (mark uint64, err error) {
	if requested(id) {
		id ^= command.BackupTag
	}
	return id, proposeMark(ctx, n, id)
}

// Confirm records that a client has stored the backup with a mark. The errors are those of Propose.
func Confirm(ctx context.Context, n Node, mark uint64) error {
	return proposeMark(ctx, n, command.BackupStored|mark&^command.BackupTag)
}

// requested tells the marks of backups that a client has requested from those that the archive leaves.
func requested(mark uint64) bool {
	return mark&command.BackupTag == command.BackupBegun || mark&command.BackupTag == command.BackupStored
}

// Last returns the mark in the log and the revision of the last backup that a client has stored. ok
// is false if there is none. The archive leaves marks too, and earlier releases did not tag a client's, so an
// untagged mark counts only if archive is false.
func Last(n Node, archive bool) (last Point, ok bool, err error) {
	marks, err := Marks(n)
	for _, m := range slices.Backward(marks) {
		if m.ID&command.BackupTag == command.BackupStored {
			// The backup has the revision of its beginning, not that of its confirmation.
			m = marks[slices.IndexFunc(marks, func(begun machine.BackupMark) bool { return (begun.ID^m.ID)&^command.BackupTag == 0 })]
			return Point{m.ID, m.Revision}, true, nil
		}
	}
	marks = slices.DeleteFunc(marks, func(m machine.BackupMark) bool { return requested(m.ID) })
	if len(marks) == 0 || archive {
		return last, false, err
	}
	m := marks[len(marks)-1]
	return Point{m.ID, m.Revision}, true, nil
}

// Marks returns the marks that the store knows, the oldest first.
func Marks(n Node) (marks []machine.BackupMark, err error) {
	err = n.WithStore(func(db *store.DB) error {
		marks, err = machine.ReadBackups(db)
		return err
	})
	return marks, err
}

// proposeMark puts a backup mark into the log.
func proposeMark(ctx context.Context, n Node, id uint64) error {
	_, err := n.Propose(ctx, command.Command{Kind: command.KindBackupMark, AuthRevision: command.ByMember, Payload: command.AppendBackupMark(nil, &command.BackupMark{ID: id})})
	return err
}

// begin makes the backup incremental if it can continue the earlier backup since: the store must have that
// backup's mark, must not have been purged since, and must still have the history. Otherwise the backup stays
// whole, and b.Reason says why.
func (b *Backup) begin(since *Point) error {
	view := b.source.View()
	applied, err := store.ReadApplied(view)
	if err != nil {
		return err
	}
	b.Compacted = applied.Compacted
	if since == nil {
		return nil
	}
	marks, err := machine.ReadBackups(view)
	if err != nil {
		return err
	}
	last := slices.IndexFunc(marks, func(m machine.BackupMark) bool { return m.ID == since.Mark && m.Revision <= since.Revision })
	if last < 0 || since.Revision > applied.Revision {
		b.Reason = backupOfOther
		return nil
	}
	// An incremental backup would keep the earlier files needed, with the values that were purged.
	before, purged, err := store.PurgedAfter(view)
	if err != nil {
		return err
	}
	if purged && slices.ContainsFunc(marks[last:], func(m machine.BackupMark) bool { return m.ID == before }) {
		b.Reason = backupPurged
		return nil
	}
	err = mvcc.HasHistory(view, since.Revision)
	if errors.Is(err, mvcc.ErrHistoryGone) {
		b.Reason = backupTooOld
		return nil
	}
	b.Since = since.Revision
	return err
}

// Size returns about how many bytes a whole backup has, and 0 for an incremental one.
func (b *Backup) Size() int64 {
	if b.Since > 0 {
		return 0
	}
	return b.source.Size()
}

// Send passes the chunks of the backup to emit, in order. A chunk is valid during the call. The
// errors are those of emit and ctx, and failures of the store.
func (b *Backup) Send(ctx context.Context, emit func(chunk []byte) error) error {
	if b.Since > 0 {
		return b.sendChanges(ctx, emit)
	}
	return b.sendAll(ctx, emit)
}

// sendAll sends a full backup. It has only what a client can read, and nothing that a restore deletes.
func (b *Backup) sendAll(ctx context.Context, emit func(chunk []byte) error) error {
	readable, err := mvcc.NewReadable(b.source.View())
	if err != nil {
		return err
	}
	w, err := snapshot.NewWriter(b.source.Header(), emit)
	if err != nil {
		return err
	}
	add := w.Add
	filter := func(key, value []byte) error {
		if store.ClassOf(key[0]) == store.ClassCluster || auth.IsToken(key) {
			return nil
		}
		return readable.Filter(key, value, add)
	}
	// The source reads in steps, so that a slow client holds no iterator.
	for records := new(snapshot.Reader); !records.Ended(); {
		chunk, err := b.source.Chunk(records.Next())
		if err != nil {
			return err
		}
		if err := errors.Join(records.Read(chunk, filter), ctx.Err()); err != nil {
			return err
		}
	}
	return w.Finish()
}

// sendChanges sends an incremental backup: the applied record, all users, roles and leases, and the
// changed keys. Tokens, members and alarms belong to this cluster and are left out. The attachment
// of keys to leases follows from the keys.
func (b *Backup) sendChanges(ctx context.Context, emit func(chunk []byte) error) error {
	view, header := b.source.View(), b.source.Header()
	w, err := snapshot.NewWriter(header, emit)
	if err != nil {
		return err
	}
	applied, err := store.ReadApplied(view)
	if err != nil {
		return err
	}
	if err := w.Add(store.AppliedKey(), store.EncodeApplied(applied)); err != nil {
		return err
	}
	for _, family := range store.FamiliesOf(store.ClassRecords) {
		bounds := store.FamilyOptions(family)
		if family == store.FamilyLease {
			bounds = lease.RecordOptions() // without the attachments
		}
		if err := sendFamily(ctx, w, view, bounds); err != nil {
			return err
		}
	}
	if err := mvcc.ChangedSince(ctx, view, b.Since, header.Revision, w.Add); err != nil {
		return err
	}
	return w.Finish()
}

// sendFamily adds the store's records within the bounds of o to w, except tokens.
func sendFamily(ctx context.Context, w *snapshot.Writer, view store.Reader, o *pebble.IterOptions) error {
	return store.Walk(view, o, "read records for a backup", func(key, value []byte) error {
		if auth.IsToken(key) {
			return nil
		}
		return errors.Join(w.Add(key, value), ctx.Err())
	})
}

// Close releases the view. Send must not be running.
func (b *Backup) Close() error { return b.source.Close() }
