package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Backup creates a data directory from a chain of backups in the directory o.From: a full backup and its incremental
// ones. If revision is above 0, the keys are restored as of that revision. Leases, users and roles are those of the
// last file. progress, if not nil, is called from time to time with the number of bytes read and their total.
func Backup(ctx context.Context, o Options, chain backup.Chain, revision ident.Revision, progress func(bytes, of int64)) (Result, error) {
	last := &chain[len(chain)-1]
	o.state = fmt.Sprint(last.Sum, cmp.Or(revision, last.Revision))
	b := newStoreBuilder(ctx, o)
	if progress != nil {
		b.progress = progress
	}
	for i := range chain {
		if err := checkBackupFormat(b.o.FS, o.From, &chain[i]); err != nil {
			return Result{}, err
		}
		b.total += chain[i].Size
	}
	return b.createDataDir(func() error { return b.readFull(&chain[0]) }, func() error { return b.completeChain(chain, revision) })
}

// completeChain applies the incremental backups to the store of the full one, and reverts the keys to a revision if that is above 0.
func (b *storeBuilder) completeChain(chain backup.Chain, revision ident.Revision) error {
	applied, err := b.db.Applied()
	if err != nil {
		return err
	}
	// Changes above the revision were incomplete when the backup was taken.
	if err := mvcc.Undo(b.db, applied.Revision, nil); err != nil {
		return err
	}
	for i := range chain[1:] {
		if err := b.applyIncremental(&chain[i+1]); errors.Is(err, backup.ErrDamaged) {
			return fmt.Errorf("%w; --at=%s restores what was there before it", err, chain[i].Time.Format(time.RFC3339Nano))
		} else if err != nil {
			return err
		}
	}
	if err := errors.Join(b.packer.AddDictionaries(b.set), b.commit()); err != nil {
		return err
	}
	if applied, err = b.db.Applied(); err != nil {
		return err
	}
	if revision >= applied.Revision {
		revision = 0
	}
	return b.finalize(revision)
}

// readFull creates the store from a full backup.
func (b *storeBuilder) readFull(f *backup.File) error {
	var builder *snapshot.Builder
	err := f.Read(b.o.FS, b.o.From, func(chunk []byte) error {
		if builder == nil {
			var head snapshot.Reader
			if err := head.Read(chunk, nil); err != nil {
				return err
			}
			h := head.Header()
			want := snapshot.Expected{ID: h.ID, Cluster: h.Cluster, Position: h.Position}
			o := snapshot.BuilderOptions{CheckVersion: machine.RefuseNewer, Rewrite: b.packer.Pack}
			builder = snapshot.NewBuilder(b.storeFS, b.storeDir, b.Identity, want, o)
		}
		b.done += int64(len(chunk)) / 4 // about its size in the compressed file
		b.progress(min(b.done, b.total), b.total)
		return errors.Join(builder.Write(builder.Next(), chunk), b.ctx.Err())
	})
	if builder == nil {
		return cmp.Or(err, fmt.Errorf("%s: %w: it is empty", f.Name, backup.ErrDamaged))
	}
	if err != nil {
		builder.Abandon()
		return err
	}
	b.done = f.Size
	return builder.Finish()
}

// applyIncremental applies an incremental backup. The file has all users, roles and leases, so the
// existing ones are deleted first.
func (b *storeBuilder) applyIncremental(f *backup.File) error {
	// This also deletes the attachments of keys to leases, which the file lacks. rebuildLeases writes them again.
	for _, family := range store.FamiliesOf(store.ClassRecords) {
		lower, upper := store.FamilyBounds(family)
		if err := b.batch.DeleteRange(lower, upper, nil); err != nil {
			return err
		}
	}
	before := b.done
	err := f.EachRecord(b.o.FS, b.o.From, func(key, value []byte) error {
		if store.IsLocal(key) {
			return fmt.Errorf("%w: it has the record %x of one member", backup.ErrDamaged, key)
		}
		b.done += int64(len(key)+len(value)) / 4
		return b.packer.Pack(key, value, b.set)
	})
	b.done = before + f.Size
	return errors.Join(err, b.commit())
}

// finalize turns restored data into the store of a new cluster: it sets the members, finishes the last compaction, rebuilds the
// leases and the counts, and raises the revision if the options say so. If revertTo is above 0, it first reverts the keys to that
// revision.
func (b *storeBuilder) finalize(revertTo ident.Revision) error {
	if err := errors.Join(b.db.ForgetAdoption(), machine.Inherit(b.db, b.members)); err != nil {
		return err
	}
	if revertTo > 0 {
		if err := b.revertKeys(revertTo); err != nil {
			return err
		}
	}
	// Delete the versions that a compaction has hidden, as the original store did.
	kv, err := mvcc.Open(b.db, mvcc.Options{})
	for done := false; !done && err == nil; err = cmp.Or(err, b.ctx.Err()) {
		done, err = kv.CompactStep(nil)
	}
	if err != nil {
		return err
	}
	counts, err := b.rebuildLeases()
	if err != nil {
		return err
	}
	users, err := auth.Open(b.db)
	if err != nil {
		return err
	}
	b.Keys, b.Users, b.Roles = counts.LiveKeys, len(users.Snapshot().Users()), len(users.Snapshot().Roles())
	err = b.updateApplied("write the store's applied position", func(applied *store.Applied) {
		applied.LiveKeys, applied.LiveBytes, applied.Versions = counts.LiveKeys, counts.LiveBytes, counts.Versions
	})
	if err != nil {
		return err
	}
	return b.bumpRevision()
}

// OrphanTTL is the TTL, in seconds, of a lease that restored keys have, and that the source has not recorded.
const OrphanTTL = 60

// revertKeys deletes the versions of keys after a revision. Before that it notes in b.danglingLeases the leases that keys name
// although they do not exist, as happens in data from etcd. rebuildLeases can then tell those from leases that have ended since
// the revision.
func (b *storeBuilder) revertKeys(revision ident.Revision) error {
	known := map[ident.LeaseID]bool{}
	if err := lease.EachRecord(b.db, func(l lease.Lease) error { known[l.ID] = true; return nil }); err != nil {
		return err
	}
	b.danglingLeases = map[ident.LeaseID]bool{}
	_, err := mvcc.Recount(b.ctx, b.db, func(row mvcc.Row) error {
		if !known[row.Lease] {
			b.danglingLeases[row.Lease] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := mvcc.Undo(b.db, revision, nil); err != nil {
		return err
	}
	return b.updateApplied("roll back the revision", func(applied *store.Applied) { applied.Revision = revision })
}

// rebuildLeases gives all leases their full TTL again, and rebuilds the index from leases to their keys. A lease that a restored
// key needs but that ended before it could be saved is recreated with OrphanTTL. It returns the counts of keys, which it takes in
// the same pass.
func (b *storeBuilder) rebuildLeases() (mvcc.Counts, error) {
	lower, upper := store.FamilyBounds(store.FamilyLease)
	failed := b.batch.DeleteRange(lower, upper, nil)
	set := func(key, value []byte) {
		if failed == nil {
			failed = b.set(key, value)
		}
	}
	known := map[ident.LeaseID]bool{}
	// The walk sees the leases as they are before the batch is committed.
	err := lease.EachRecord(b.db, func(l lease.Lease) error {
		l.Deadline, known[l.ID] = uint64(l.TTL)*1e9, true
		lease.Write(set, l)
		return failed
	})
	if err != nil {
		return mvcc.Counts{}, err
	}
	counts, err := mvcc.Recount(b.ctx, b.db, func(row mvcc.Row) error {
		ended := b.danglingLeases != nil && !b.danglingLeases[row.Lease] || b.baseRevision > 0 && row.Mod > b.baseRevision
		if row.Lease != 0 && !known[row.Lease] && ended {
			// The keys should end with their lease, but no client would keep it alive or revoke it.
			// An example is a lock without an owner. So restore the lease for a short time.
			known[row.Lease] = true
			lease.Write(set, lease.Lease{ID: row.Lease, TTL: OrphanTTL, Deadline: OrphanTTL * 1e9})
			b.Orphans = append(b.Orphans, Orphan{row.Lease, string(row.Key())})
		}
		if known[row.Lease] {
			lease.WriteAttachment(set, row.Lease, row.Key())
		}
		return failed
	})
	b.Leases = len(known)
	return counts, errors.Join(err, failed, b.commit())
}
