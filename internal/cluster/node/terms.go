package node

import (
	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

// A snapshot replaces all that its receiver has, and its position alone does not show whether it continues the
// receiver's history. So each member records where its terms began and ended, and sends that in the Context of its
// MsgSnap. The receiver compares it with the entries that it has committed (replica.R6).

// recordTerms records the changes of the term in work, which was applied just now to a store that stood at before.
func (a *applier) recordTerms(before ident.Position, work []replica.Work) error {
	if a.shared.applied.Load().Position.Term == before.Term {
		return nil
	}
	return a.replica.Machine().DB().AddTermBounds(replica.TermBounds(before, work))
}
