package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Archive creates a data directory from the state that plan selects in a continuous archive. progress, if not nil, is
// called from time to time with the number of records written so far.
func Archive(ctx context.Context, o Options, plan archive.Plan, progress func(records int64)) (Result, error) {
	if err := checkVersion(plan.MachineVersion, archive.ErrNewer); err != nil {
		return Result{}, fmt.Errorf("the archive %s: %w", o.From, err)
	}
	timeline := cmp.Or(plan.Timeline.Folder, o.Timeline)
	o.state = fmt.Sprint(timeline, plan.Target)
	b := newStoreBuilder(ctx, o)
	b.baseRevision = plan.Files[0].End.Revision
	create := func() error {
		t := tableBuilder{ctx: ctx, fs: b.storeFS, dir: b.o.FS.PathJoin(b.storeDir, "incoming"), progress: progress}
		if err := t.fill(plan); err != nil {
			return err
		}
		if err := store.Assemble(b.storeFS, b.storeDir, b.Identity, t.paths); err != nil {
			return err
		}
		return b.o.FS.RemoveAll(t.dir)
	}
	return b.createDataDir(create, func() error {
		if err := b.finalize(0); err != nil {
			return err
		}
		return store.WrapRead("record the timeline of the archive", errors.Join(b.db.Set(archive.RestoredKey, []byte(timeline), pebble.NoSync),
			b.db.Set(archive.RestoredRevisionKey, fmt.Appendf(nil, "%d", plan.Target.Revision), pebble.NoSync)))
	})
}

// tableBuilder writes the records of a state into tables.
type tableBuilder struct {
	tableBytes uint64 // the size at which the current table is complete

	ctx      context.Context
	fs       vfs.FS
	dir      string
	progress func(int64)
	table    *store.TableWriter
	paths    []string
	records  int64
}

// fill writes the state that the plan restores into sorted tables, compacted at its revision. Keys must come
// in order, so the applied record is added before the first version of a key.
func (t *tableBuilder) fill(plan archive.Plan) error {
	if err := directory.MakeDir(t.fs, t.dir); err != nil {
		return err
	}
	applied := store.Applied{Position: ident.Position{Index: 1, Term: 1}, Revision: plan.Target.Revision, Compacted: plan.Target.Revision, MachineVersion: plan.MachineVersion}
	if applied.Compacted <= mvcc.FirstRevision {
		applied.Compacted = mvcc.NeverCompacted
	}
	addApplied := sync.OnceValue(func() error { return t.add(store.AppliedKey(), store.EncodeApplied(applied)) })
	var key []byte
	err := plan.VisitState(t.ctx, func(r *archive.Row) error {
		switch family := r.Key[0]; {
		case store.ClassOf(family) == store.ClassRecords:
			return t.add(r.Key, r.Record)
		case family == store.FamilyVersion:
			key = mvcc.AppendVersion(key[:0], r.Key, ident.Revision(r.At))
			if err := addApplied(); err != nil {
				return err
			}
			return t.add(key, r.Record)
		default:
			return fmt.Errorf("%w: it has a record of the family %q", archive.ErrDamaged, family)
		}
	})
	if err == nil {
		err = addApplied()
	}
	if t.table != nil {
		err = errors.Join(err, t.table.Close())
	}
	return err
}

// add appends a record to the current table, and ends the table when it is complete.
func (t *tableBuilder) add(key, value []byte) (err error) {
	if t.table == nil {
		path := t.fs.PathJoin(t.dir, fmt.Sprintf("%06d.table", len(t.paths)))
		if t.table, err = store.CreateTable(t.fs, path); err != nil {
			return err
		}
		t.paths, t.tableBytes = append(t.paths, path), snapshot.TableBytes(t.fs, t.dir)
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
	if t.table.Size() < t.tableBytes {
		return nil
	}
	err, t.table = t.table.Close(), nil
	return err
}
