package replica

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/machine"
)

// Adopt replaces the state machine by m, which was built from a received snapshot. Committed entries up to
// m's applied index will be skipped. The caller must have stopped the old machine's writers and appliers, and
// no entry may be applied during the call. Readers of the old machine may continue.
func (r *Replica) Adopt(m *machine.Machine) {
	r.adopted = m.Applied().Index
	r.machine.Store(m)
}

// Replay applies committed entries of the log to m, a state machine from a snapshot that is not in use yet,
// up to and including through. It produces no replies. It may run concurrently with raft, as long as the log
// is not truncated above m's applied index.
func (r *Replica) Replay(m *machine.Machine, through ident.Index) error {
	scratch, err := r.scratchNode(m.ConfState())
	if err != nil {
		return err
	}
	for at := m.Applied().Index; at < through; at = m.Applied().Index {
		entries, err := r.log.Entries(at+1, through+1, maxApplyingBytes)
		if err != nil {
			return fmt.Errorf("read the log from entry %d: %w", at+1, err)
		}
		p := m.Begin(machine.Local{})
		for i, e := range entries {
			if e.GetType() == raftpb.EntryNormal {
				if err := p.Apply(machine.Entry{Position: position(e), Data: e.GetData()}); err != nil {
					return err
				}
				if p.Size() < applyBatchBytes {
					continue
				}
			} else {
				if i > 0 {
					break // a configuration change needs a batch of its own
				}
				change, err := decodeChange(e)
				invariant.Check(err == nil, "entry %d is committed but is not a valid membership change: %v", e.GetIndex(), err)
				if err := p.Configure(position(e), scratch.ApplyConfChange(change), change.AsV2().GetContext()); err != nil {
					return err
				}
			}
			break
		}
		if err := p.Commit(); err != nil {
			return err
		}
	}
	return nil
}

// scratchNode returns a separate raft node that is only used to compute the configuration after each change.
func (r *Replica) scratchNode(confState *raftpb.ConfState) (*raft.RawNode, error) {
	s := raft.NewMemoryStorage()
	at := &raftpb.SnapshotMetadata{ConfState: confState, Index: new(uint64(1)), Term: new(uint64(1))}
	if err := s.ApplySnapshot(&raftpb.Snapshot{Metadata: at}); err != nil {
		return nil, fmt.Errorf("follow the configuration: %w", err)
	}
	raw, err := raft.NewRawNode(&raft.Config{ID: uint64(r.id), ElectionTick: 10, HeartbeatTick: 1, Storage: s, Applied: 1,
		MaxSizePerMsg: 1, MaxInflightMsgs: 1, Logger: r.logger})
	if err != nil {
		return nil, fmt.Errorf("follow the configuration: %w", err)
	}
	return raw, nil
}
