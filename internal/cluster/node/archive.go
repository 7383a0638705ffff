package node

import (
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// These methods are for the archive, a continuous backup that copies the changes of the store.

// SpareDiskBytes returns how many bytes of the member's disk may be used for optional data. Twice
// the space that Config.MinFreeBytes keeps free stays for the store, and so does the room for deletions.
func (n *Node) SpareDiskBytes() int64 { return n.Space.Verdict().Spare }

// HasEntry reports whether this member's log has an entry of that term at that index. known is false if
// the log does not hold the index.
func (n *Node) HasEntry(at ident.Position) (same, known bool) {
	term, err := n.Replica.TermAt(at.Index)
	return term == at.Term, err == nil
}

// KeepVersions sets the revision up to which the archive has everything. Compactions then keep all
// versions of keys that a read above it needs. 0 means that there is no archive to wait for.
func (n *Node) KeepVersions(archived ident.Revision) {
	n.archived.Store(int64(archived))
	h := n.current.Load()
	h.KV.Retain(mvcc.ForArchive, archived)
	h.jobs.ResumeSweep()
}
