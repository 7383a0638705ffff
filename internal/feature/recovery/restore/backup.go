package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// batchBytes is the size of a batch that is written into a store.
const batchBytes = 4 << 20

// Backup creates a data directory from a chain of backups in the directory o.From: a full backup and its incremental
// ones. If revision is above 0, the keys are restored as of that revision. Leases, users and roles are those of the
// last file. progress, if not nil, is called from time to time with the number of bytes read and their total.
func Backup(ctx context.Context, o Options, chain backup.Chain, revision ident.Revision, progress func(bytes, of int64)) (Result, error) {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	last := &chain[len(chain)-1]
	o.state = fmt.Sprint(last.Sum, cmp.Or(revision, last.Revision))
	return run(o, func(r *Result, id ident.Identity, members []member.Member, storeDir string) (ident.Position, error) {
		b := &storeBuilder{ctx: ctx, o: o, storeDir: storeDir, progress: progress}
		for i := range chain {
			b.total += chain[i].Size
		}
		return b.run(r, chain, revision, id, members)
	})
}

type storeBuilder struct {
	ctx            context.Context
	o              Options
	storeDir       string
	db             *store.DB
	batch          *pebble.Batch
	danglingLeases map[ident.LeaseID]bool // see findDanglingLeases; nil if the keys are not reverted
	baseRevision   ident.Revision         // from an archive: keys that were written later had their lease; otherwise 0
	progress       func(bytes, of int64)
	done, total    int64 // bytes of the files
}

// run builds the store from the full backup, applies the incremental ones, and gives it the new cluster's
// members. It returns the position at which the log begins.
func (b *storeBuilder) run(r *Result, chain backup.Chain, revision ident.Revision, id ident.Identity, members []member.Member) (at ident.Position, err error) {
	if err := b.readFull(&chain[0], id, r.storeFS); err != nil {
		return at, err
	}
	if b.db, err = r.openStore(b.storeDir, id); err != nil {
		return at, err
	}
	defer func() { err = errors.Join(err, b.db.Close(err == nil)) }()
	b.batch = b.db.NewBatch()
	defer func() { err = errors.Join(err, b.batch.Close()) }()
	// Changes above the revision were incomplete when the view was taken.
	applied, err := b.db.Applied()
	if err != nil {
		return at, err
	}
	if err := mvcc.Undo(b.db, applied.Revision, nil); err != nil {
		return at, err
	}
	for i := range chain[1:] {
		if err := b.applyIncremental(&chain[i+1]); errors.Is(err, backup.ErrDamaged) {
			return at, fmt.Errorf("%w; --at=%s restores what was there before it", err, chain[i].Time.Format(time.RFC3339Nano))
		} else if err != nil {
			return at, err
		}
	}
	if applied, err = b.db.Applied(); err != nil {
		return at, err
	}
	if err := checkVersion(applied.MachineVersion); err != nil {
		return at, fmt.Errorf("%s: %w", chain[len(chain)-1].Name, err)
	}
	if err := b.db.ForgetAdoption(); err != nil {
		return at, err
	}
	if err := machine.Inherit(b.db, members); err != nil {
		return at, err
	}
	return b.finalize(r, revision)
}

// checkVersion refuses a backup whose machine version, the feature level of its cluster, this build does not support.
func checkVersion(version uint32) error {
	if version > machine.Latest() {
		return fmt.Errorf("%w: it has machine version %d, this build knows up to %d", backup.ErrNewer, version, machine.Latest())
	}
	return nil
}

// readFull creates the store from a full backup.
func (b *storeBuilder) readFull(f *backup.File, id ident.Identity, storeFS vfs.FS) error {
	var builder *snapshot.Builder
	err := f.Read(b.o.FS, b.o.From, func(chunk []byte) error {
		if builder == nil {
			var head snapshot.Reader
			if err := head.Read(chunk, nil); err != nil {
				return err
			}
			h := head.Header()
			if err := checkVersion(h.MachineVersion); err != nil {
				return err
			}
			builder = snapshot.NewBuilder(storeFS, b.storeDir, id, snapshot.Expected{ID: h.ID, Cluster: h.Cluster, Position: h.Position}, snapshot.BuilderOptions{})
		}
		b.reportProgress(chunk, f)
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

// reportProgress reports progress. It estimates the size that a chunk has in the compressed file.
func (b *storeBuilder) reportProgress(chunk []byte, f *backup.File) {
	if b.progress != nil {
		b.done += int64(len(chunk)) / 4
		b.progress(min(b.done, b.total), b.total)
	}
}

// applyIncremental applies an incremental backup. The file has all users, roles and leases, so the
// existing ones are deleted first.
func (b *storeBuilder) applyIncremental(f *backup.File) error {
	lower, upper := store.FamilyBounds(store.FamilyAuth)
	leases := lease.RecordOptions()
	if err := errors.Join(b.batch.DeleteRange(lower, upper, nil), b.batch.DeleteRange(leases.LowerBound, leases.UpperBound, nil)); err != nil {
		return err
	}
	before := b.done
	err := f.EachRecord(b.o.FS, b.o.From, func(key, value []byte) error {
		if store.IsLocal(key) {
			return fmt.Errorf("%w: it has the record %x of one member", backup.ErrDamaged, key)
		}
		b.done += int64(len(key)+len(value)) / 4
		return b.set(key, value)
	})
	b.done = before + f.Size
	return errors.Join(err, b.commit())
}

func (b *storeBuilder) set(key, value []byte) error {
	if err := b.batch.Set(key, value, nil); err != nil || b.batch.Len() < batchBytes {
		return err
	}
	if b.progress != nil {
		b.progress(min(b.done, b.total), b.total)
	}
	return errors.Join(b.commit(), b.ctx.Err())
}

func (b *storeBuilder) commit() error {
	if err := b.batch.Commit(pebble.NoSync); err != nil {
		return store.WrapRead("write the records of a backup", err)
	}
	b.batch.Reset()
	return nil
}

// finalize makes the records consistent with each other and with the options. It deletes the versions that a compaction
// has hidden, as the original store did. It gives each lease its full TTL again, and attaches the keys that name it.
func (b *storeBuilder) finalize(r *Result, revision ident.Revision) (at ident.Position, err error) {
	applied, err := b.db.Applied()
	if err != nil {
		return at, err
	}
	if revision > 0 && revision < applied.Revision {
		if err := b.findDanglingLeases(); err != nil {
			return at, err
		}
		if err := mvcc.Undo(b.db, revision, nil); err != nil {
			return at, err
		}
		applied.Revision = revision
		if err := b.db.Set(store.AppliedKey(), store.EncodeApplied(applied), pebble.NoSync); err != nil {
			return at, store.WrapRead("roll back the revision", err)
		}
	}
	kv, err := mvcc.Open(b.db, mvcc.Options{})
	if err != nil {
		return at, err
	}
	for done := false; !done; {
		if done, err = kv.CompactStep(nil); err == nil {
			err = b.ctx.Err()
		}
		if err != nil {
			return at, err
		}
	}
	counts, err := b.rebuildLeases(r)
	if err != nil {
		return at, err
	}
	users, err := auth.Open(b.db.DB)
	if err != nil {
		return at, err
	}
	r.Users, r.Roles = len(users.Snapshot().Users()), len(users.Snapshot().Roles())
	applied.LiveKeys, applied.LiveBytes, applied.Versions = counts.LiveKeys, counts.LiveBytes, counts.Versions
	r.Revision, r.Compacted, r.Keys = applied.Revision, applied.Compacted, counts.LiveKeys
	if err := b.db.Set(store.AppliedKey(), store.EncodeApplied(applied), pebble.NoSync); err != nil {
		return at, store.WrapRead("write the store's applied position", err)
	}
	if err := r.bumpRevision(b.db, b.o.ImportOptions); err != nil {
		return at, err
	}
	return applied.Position, b.db.Flush()
}

// OrphanTTL is the TTL, in seconds, of a lease that restored keys have, and that the source has not recorded.
const OrphanTTL = 60

// findDanglingLeases records which missing leases the keys name before they are reverted. Data from etcd may have such
// keys, and they stay. Every other lease that is missing afterwards has ended since that revision.
func (b *storeBuilder) findDanglingLeases() error {
	known := map[ident.LeaseID]bool{}
	if err := lease.EachRecord(b.db.DB, func(l lease.Lease) error { known[l.ID] = true; return nil }); err != nil {
		return err
	}
	b.danglingLeases = map[ident.LeaseID]bool{}
	_, err := mvcc.Recount(b.ctx, b.db, func(row mvcc.Row) error {
		if !known[row.Lease] {
			b.danglingLeases[row.Lease] = true
		}
		return nil
	})
	return err
}

// rebuildLeases gives all leases their full TTL again, and writes their attachments.
func (b *storeBuilder) rebuildLeases(r *Result) (mvcc.Counts, error) {
	var failed error
	set := func(key, value []byte) {
		if failed == nil {
			failed = b.set(key, value)
		}
	}
	known := map[ident.LeaseID]bool{}
	lower, upper := store.FamilyBounds(store.FamilyLease)
	var leases []lease.Lease
	err := lease.EachRecord(b.db.DB, func(l lease.Lease) error {
		leases = append(leases, l)
		return nil
	})
	if err = errors.Join(err, b.batch.DeleteRange(lower, upper, nil)); err != nil {
		return mvcc.Counts{}, err
	}
	for _, l := range leases {
		l.Deadline = uint64(l.TTL) * 1e9
		known[l.ID] = true
		lease.Write(set, l)
	}
	r.Leases = len(leases)
	counts, err := mvcc.Recount(b.ctx, b.db, func(row mvcc.Row) error {
		ended := b.danglingLeases != nil && !b.danglingLeases[row.Lease] || b.baseRevision > 0 && row.Mod > b.baseRevision
		if row.Lease != 0 && !known[row.Lease] && ended {
			// The keys should end with their lease, but no client would keep it alive or revoke it.
			// An example is a lock without an owner. So restore the lease for a short time.
			known[row.Lease] = true
			lease.Write(set, lease.Lease{ID: row.Lease, TTL: OrphanTTL, Deadline: OrphanTTL * 1e9})
			r.Leases, r.Orphans = r.Leases+1, append(r.Orphans, Orphan{row.Lease, string(row.Key())})
		}
		if known[row.Lease] {
			lease.WriteAttachment(set, row.Lease, row.Key())
		}
		return failed
	})
	return counts, errors.Join(err, failed, b.commit())
}
