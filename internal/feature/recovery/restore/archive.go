package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// tableBytes is the size at which a table of the new store is complete.
const tableBytes = 64 << 20

// Archive creates a data directory from the state that plan selects in a continuous archive. progress, if not nil, is
// called from time to time with the number of records written so far.
func Archive(ctx context.Context, o Options, plan archive.Plan, progress func(records int64)) (Result, error) {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	o.Timeline = cmp.Or(plan.Timeline.Folder, o.Timeline)
	o.state = fmt.Sprint(o.Timeline, plan.Target)
	return run(o, func(r *Result, id ident.Identity, members []member.Member, storeDir string) (at ident.Position, err error) {
		t := tableBuilder{ctx: ctx, fs: r.storeFS, dir: o.FS.PathJoin(storeDir, "incoming"), progress: progress}
		if err := t.fill(plan); err != nil {
			return at, err
		}
		if err := store.Assemble(r.storeFS, storeDir, id, t.paths); err != nil {
			return at, err
		}
		if err := o.FS.RemoveAll(t.dir); err != nil {
			return at, err
		}
		b := &storeBuilder{ctx: ctx, o: o, storeDir: storeDir, baseRevision: plan.Files[0].End.Revision}
		if b.db, err = r.openStore(storeDir, id); err != nil {
			return at, err
		}
		defer func() { err = errors.Join(err, b.db.Close(err == nil)) }()
		b.batch = b.db.NewBatch()
		defer func() { err = errors.Join(err, b.batch.Close()) }()
		if err := errors.Join(b.db.ForgetAdoption(), machine.Inherit(b.db, members)); err != nil {
			return at, err
		}
		err = errors.Join(b.db.Set(archive.RestoredKey, []byte(o.Timeline), pebble.NoSync),
			b.db.Set(archive.RestoredRevisionKey, fmt.Appendf(nil, "%d", plan.Target.Revision), pebble.NoSync))
		if err != nil {
			return at, store.WrapRead("record the line of the archive", err)
		}
		return b.finalize(r, 0)
	})
}

// tableBuilder writes the records of a state into tables.
type tableBuilder struct {
	ctx      context.Context
	fs       vfs.FS
	dir      string
	progress func(int64)
	table    *store.TableWriter
	paths    []string
	key      []byte
	records  int64
	applied  bool // the applied record has been written
}

// fill writes the state that the plan restores into sorted tables, compacted at its revision. Keys must come
// in order, so the applied record is added before the first version of a key.
func (t *tableBuilder) fill(plan archive.Plan) error {
	if err := directory.MakeDir(t.fs, t.dir); err != nil {
		return err
	}
	m, err := plan.Merge(t.ctx)
	if err != nil {
		return err
	}
	applied := store.Applied{Position: ident.Position{Index: 1, Term: 1}, Revision: plan.Target.Revision, Compacted: plan.Target.Revision, MachineVersion: plan.MachineVersion}
	if applied.Compacted <= mvcc.FirstRevision {
		applied.Compacted = mvcc.NeverCompacted
	}
	err = archive.VisitState(m, plan.Target, func(r *archive.Row) error {
		switch family := r.Key[0]; {
		case family != store.FamilyVersion && family != store.FamilyLease && family != store.FamilyAuth:
			return fmt.Errorf("%w: it has a record of the family %q", archive.ErrDamaged, family)
		case family == store.FamilyVersion && !t.applied:
			if err := t.addApplied(applied); err != nil {
				return err
			}
		}
		t.key = append(t.key[:0], r.Key...)
		if r.Key[0] == store.FamilyVersion {
			t.key = mvcc.AppendVersion(t.key[:0], r.Key, ident.Revision(r.At))
		}
		return t.add(t.key, r.Record)
	})
	if err == nil && !t.applied {
		err = t.addApplied(applied)
	}
	if t.table != nil {
		err = errors.Join(err, t.table.Close())
	}
	return err
}

func (t *tableBuilder) addApplied(a store.Applied) error {
	t.applied = true
	return t.add(store.AppliedKey(), store.EncodeApplied(a))
}

// add appends a record to the current table, and ends the table at tableBytes.
func (t *tableBuilder) add(key, value []byte) (err error) {
	if t.table == nil {
		path := t.fs.PathJoin(t.dir, fmt.Sprintf("%06d.table", len(t.paths)))
		if t.table, err = store.CreateTable(t.fs, path); err != nil {
			return err
		}
		t.paths = append(t.paths, path)
	}
	if err := store.ValidateKey(key); err != nil {
		return fmt.Errorf("%w: %w", archive.ErrDamaged, err)
	}
	if err := t.table.Add(key, value); err != nil {
		return err
	}
	if t.records++; t.records%1024 == 0 {
		if t.progress != nil {
			t.progress(t.records)
		}
		if err := t.ctx.Err(); err != nil {
			return err
		}
	}
	if t.table.Size() < tableBytes {
		return nil
	}
	err, t.table = t.table.Close(), nil
	return err
}
