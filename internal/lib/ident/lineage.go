package ident

import "slices"

// MaxRecoveries limits the recoveries in a Lineage.
const MaxRecoveries = 256

// Lineage says which history of a cluster a data directory has. "holdfast recover" begins a new history under the same
// cluster id. It removes all other members, so the lineage of a directory changes only by its own recovery.
// The zero value is the history with which a cluster begins.
type Lineage struct {
	Recoveries []uint64 `json:"recoveries,omitempty"` // their random ids, oldest first
	// Origins are the incarnations that the first survivor knew, with its own. They tell the history that it has
	// replaced from another cluster that has got the same id from its flags.
	Origins []uint64 `json:"origins,omitempty"`
}

// Last returns the id of the last recovery, or 0. Two lineages are the same if it is.
func (l Lineage) Last() uint64 {
	if len(l.Recoveries) == 0 {
		return 0
	}
	return l.Recoveries[len(l.Recoveries)-1]
}

// Then returns the lineage after another recovery, by a survivor that knows these incarnations.
func (l Lineage) Then(recovery uint64, known []uint64) Lineage {
	if len(l.Recoveries) == 0 {
		l.Origins = known
	}
	l.Recoveries = append(slices.Clip(l.Recoveries), recovery)
	return l
}
