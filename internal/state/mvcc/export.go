package mvcc

import (
	"context"

	"holdfast/internal/lib/ident"
)

// Change is one change of a key in an export to another format, or an import from one.
type Change struct {
	Revision ident.Revision
	Sub      uint32 // position among the changes of the revision
	Key      []byte
	Deleted  bool
	Row      Row // the row of a put; the zero Row for a delete
}

// EachVersion calls visit for every version that a read of the view at or above the compacted revision can find, in key
// order. Deletes are left out. sub is the number of the change that put the version, or 0 if the cluster did not keep
// it. The row is valid until visit returns. The error is the error of ctx or of visit, or a failure of the store.
func (v *View) EachVersion(ctx context.Context, visit func(row Row, sub uint32) error) error {
	order, err := newOrderWalk(v.snapshot)
	if err != nil {
		return err
	}
	defer order.close()
	return walkValues(ctx, v.snapshot, v.revision, v.compacted, func(prefix []byte, mod ident.Revision, value []byte) error {
		if len(value) == tombstoneLen {
			return nil
		}
		row, sub, err := order.decode(UserKey(prefix), mod, value)
		if err != nil {
			return err
		}
		return visit(row, sub)
	})
}

// EachRevisionBump calls visit for the empty records that etcd's `snapshot restore --bump-revision` has left, as far as
// etcd would still have them: those above the compacted revision, and the last one at or below it.
func (v *View) EachRevisionBump(visit func(rev ident.Revision, sub uint32) error) error {
	bumps, err := readBumps(v.snapshot)
	for _, m := range bumps {
		if err == nil && (m.revision > v.compacted || m == lastBump(bumps, v.compacted)) {
			err = visit(m.revision, m.sub)
		}
	}
	return err
}

// EachChange calls visit for each change that etcd's file would have, in no order: the versions that have survived the
// compaction, and every change from the compacted revision on. Sub is 0 for a version below the compacted revision
// whose number the cluster did not keep. Those of one revision come in key order. The change is valid until visit
// returns. The error is the error of ctx or of visit, or a failure of the store.
func (v *View) EachChange(ctx context.Context, visit func(c Change) error) error {
	unordered, err := readUnordered(v.snapshot)
	if err != nil {
		return err
	}
	err = v.EachVersion(ctx, func(row Row, sub uint32) error {
		if row.Mod >= v.compacted && unordered.has(row.Mod) {
			return nil // only the history knows its number
		}
		return visit(Change{Revision: row.Mod, Sub: sub, Key: row.Key(), Row: row})
	})
	if err != nil {
		return err
	}
	return walkChanges(ctx, v.snapshot, v.compacted, v.revision, func(c change) error {
		row, err := c.supersededRow()
		if !c.deleted && !c.superseded {
			if !unordered.has(c.at.revision) {
				return nil // it was among the versions
			}
			if row, err = v.Version(c.key, c.at.revision); err == nil && !row.Exists() {
				err = corrupt("the history refers to a missing version of %q at revision %d", c.key, c.at.revision)
			}
		}
		if err != nil {
			return err
		}
		return visit(Change{Revision: c.at.revision, Sub: c.at.sub, Key: c.key, Deleted: c.deleted, Row: row})
	})
}
