package machine

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// This file holds the invariants of the state: what is true at any time, and what may change from one entry to the
// next. CheckState and CheckStep are cheap and run after every entry; a member that violates them stops. Tests and
// simulators call all of them. store.Applied is the record of the last applied entry: position, revisions, counters and
// digest.

// CheckState returns the first violation in a, or nil.
func CheckState(a *store.Applied) error {
	switch {
	case a.Revision < mvcc.FirstRevision:
		return fmt.Errorf("the revision is %d, below that of a new store", a.Revision)
	case a.Compacted < mvcc.NeverCompacted || a.Compacted > a.Revision:
		return fmt.Errorf("the compacted revision is %d at revision %d", a.Compacted, a.Revision)
	case a.LiveKeys < 0 || a.LiveBytes < 0 || a.LiveKeys == 0 && a.LiveBytes != 0:
		return fmt.Errorf("%d live keys have %d bytes", a.LiveKeys, a.LiveBytes)
	case findVersion(a.MachineVersion) == nil:
		return fmt.Errorf("the machine version %d is unknown", a.MachineVersion)
	}
	return nil
}

// CheckStep returns the first violation in the step from before to after, or nil. The step is one entry with this
// number of commands. raised is by how much a cut-over in it (taking over from a lost source of a migration) has raised
// the revision in addition.
func CheckStep(before, after *store.Applied, commands int, raised ident.Revision) error {
	switch {
	case after.Position.Index != before.Position.Index+1:
		return fmt.Errorf("entry %d is applied after entry %d", after.Position.Index, before.Position.Index)
	case after.Position.Term < before.Position.Term:
		return fmt.Errorf("the term falls from %d to %d", before.Position.Term, after.Position.Term)
	case after.Revision < before.Revision || after.Revision-before.Revision-raised > ident.Revision(commands):
		return fmt.Errorf("%d commands move the revision from %d to %d", commands, before.Revision, after.Revision)
	case after.Compacted < before.Compacted:
		return fmt.Errorf("the compacted revision falls from %d to %d", before.Compacted, after.Compacted)
	case after.Elapsed < before.Elapsed:
		return fmt.Errorf("the cluster's time falls from %d to %d", before.Elapsed, after.Elapsed)
	case after.MachineVersion < before.MachineVersion:
		return fmt.Errorf("the machine version falls from %d to %d", before.MachineVersion, after.MachineVersion)
	case after.Revision != before.Revision && after.Digest == before.Digest:
		return fmt.Errorf("the revision moves to %d and the digest stays %x", after.Revision, after.Digest)
	}
	return nil
}

// CheckMembers returns the first violation in the members and Raft's configuration, or nil. There
// must be a voter, and every id in the configuration must belong to a member that was not removed.
func CheckMembers(members []member.Member, cs *raftpb.ConfState) error {
	if len(cs.GetVoters()) == 0 {
		return fmt.Errorf("%w: nobody votes", member.ErrRecord)
	}
	isCurrent := make(map[uint64]bool)
	for i, m := range members {
		if m.ID == 0 || i > 0 && members[i-1].ID >= m.ID {
			return fmt.Errorf("%w: the members are not in order at %v", member.ErrRecord, m.ID)
		}
		isCurrent[uint64(m.ID)] = !m.Removed
	}
	for _, list := range [][]uint64{cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing(), cs.GetLearnersNext()} {
		for _, id := range list {
			// A voter that is leaving a joint configuration still votes, and may already be marked as removed.
			if _, known := isCurrent[id]; !known {
				return fmt.Errorf("%w: the configuration names %v, which is no member", member.ErrRecord, ident.MemberID(id))
			}
		}
	}
	for _, list := range [][]uint64{cs.GetVoters(), cs.GetLearners()} {
		for _, id := range list {
			if !isCurrent[id] {
				return fmt.Errorf("%w: the configuration names %v, which was removed", member.ErrRecord, ident.MemberID(id))
			}
		}
	}
	return nil
}

func checkState(a *store.Applied) {
	if err := CheckState(a); err != nil {
		invariant.Check(false, "%v", err)
	}
}

func checkStep(before, after *store.Applied, commands int, raised ident.Revision) {
	if err := CheckStep(before, after, commands, raised); err != nil {
		invariant.Check(false, "%v", err)
	}
	checkState(after)
}
