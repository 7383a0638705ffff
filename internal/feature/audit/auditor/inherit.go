package auditor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/mvcc"
)

// This file decides whether the audit files that a process inherits are of its Raft log (D1). A member with a new disk
// receives the recent changelog from the others, and must not write it again. After a rollback of all disks, the log
// reuses indexes that the files have, and their new changes must not be skipped.
//
// The decision is not stored. Until the files get another change, each start finds the same line and decides again.

// findInherited sets w.inherited to the last change in the files, if a cluster with this id has written it.
func (w *writer) findInherited() error {
	if w.closed != nil && w.file.Last().Index > 0 {
		return nil // the file was only reopened
	}
	last, err := w.file.LastChange()
	if strings.HasPrefix(last.Data, fmt.Sprintf("%v/", w.node.Identity.Cluster)) {
		w.inherited = &last
	}
	return err
}

// canCompareInherited reports whether the store has the entry of the inherited line, if this log ever had it. That
// entry was committed before this member started, so a linearizable read would include it.
func (w *writer) canCompareInherited(ctx context.Context) bool {
	return uint64(w.node.Applied().Position.Index) >= w.inherited.Index || w.node.ReadIndex(ctx) == nil
}

// continueInherited moves the writer past the inherited line, or to the beginning if that line is from another log.
func (w *writer) continueInherited(snapshot *pebble.Snapshot) error {
	continues, err := w.changelogHas(snapshot, w.inherited)
	if errors.Is(err, changelog.ErrGone) {
		// All records are after the line, so none is skipped or repeated. skipGap reports those between.
		continues, err = true, nil
	}
	if err != nil {
		return err
	}
	switch fresh := w.file.Last().Index == 0; {
	case continues && fresh:
		w.file.ContinueAfter(w.inherited)
		w.read = ident.Index(w.inherited.Index - 1) // the files may have only a part of that entry
	case !continues && !fresh:
		// It is not known where the two logs part. Writing the whole changelog may repeat lines, but loses none.
		if err := w.file.StartOver(); err != nil {
			return err
		}
		w.read = 0
		w.publish(0)
	}
	w.inherited = nil
	return nil
}

// changelogHas reports whether the changelog has the change of a line.
func (w *writer) changelogHas(snapshot *pebble.Snapshot, line *auditlog.Line) (found bool, err error) {
	keys, err := mvcc.OpenChangedKeys(snapshot)
	if err != nil {
		return false, err
	}
	defer keys.Close()
	t := lineBuilder{keys: keys, memberName: w.memberNames()} // without the filter, which may have been another
	err = changelog.Read(snapshot, ident.Index(line.Index-1), func(n *changelog.Record) error {
		if uint64(n.Position.Index) > line.Index {
			return errPassLimit
		}
		return t.writeEntry(n, func(l *auditlog.Line) error {
			found = found || l.SameChange(line)
			return nil
		})
	})
	if errors.Is(err, errPassLimit) {
		err = nil
	}
	return found, err
}
