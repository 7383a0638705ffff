package mvcc

import (
	"cmp"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// BumpRevision moves the revision up without a change of any key, and compacts everything below. It is for a cluster
// that takes over from a store whose last revisions it may lack: a client that has seen them finds its revision
// compacted, and never another content at the same revision. The current command must not change keys.
func (w *Writer) BumpRevision(by ident.Revision) {
	invariant.Check(w.open && !w.changed && by > 0, "the revision is raised by %d in a command that changes keys", by)
	// The revisions between have no events. Watchers that would wait for them are cancelled, because
	// they find the revisions compacted.
	w.firstUnlisted = cmp.Or(w.firstUnlisted, w.revision+1)
	w.revision += by
	w.compacted = w.revision
}
