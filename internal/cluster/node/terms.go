package node

import (
	"slices"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// A snapshot replaces all that its receiver has, and its position alone does not show whether it continues the
// receiver's history. So each member records where its terms began and ended, and sends that in the Context of its
// MsgSnap. The receiver compares it with the entries that it has committed (replica.R6).

// recordTerms records the changes of the term in work, which was applied just now to a store that stood at before.
func (a *applier) recordTerms(before ident.Position, work []replica.Work) error {
	if a.node.applied.Load().Position.Term == before.Term {
		return nil
	}
	return a.node.Replica.Machine().DB().AddTermBounds(replica.TermBounds(before, work))
}

// termsThrough returns the Context for a snapshot whose last entry has the given index.
func (s *Snapshots) termsThrough(last ident.Index) (encoded []byte, err error) {
	err = s.node.WithStore(func(db *store.DB) error {
		bounds, err := db.TermBounds()
		// The receiver keeps the list. Later entries may never reach it, if it is forced to begin a new cluster.
		encoded = slices.DeleteFunc(bounds, func(p ident.Position) bool { return p.Index > last }).Encode()
		return err
	})
	return encoded, err
}
