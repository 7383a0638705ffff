package node

import (
	"errors"

	"go.uber.org/zap"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/cluster/snapshot/transfer"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/datadir"
)

// A member is keyless from the moment at which it gives up its outdated store to make room for a snapshot, until it has
// adopted one. It has a placeholder for a store meanwhile, and keeps its log and its vote. It has the restrictions of
// the trust level Wrong, but nothing is wrong with it, so it raises no alarm. Package integrity decides when it may
// give the store up.

// Reasons why GiveUpStore keeps the store.
var (
	errOfferVoid    = errors.New("the snapshot is not needed any more, or is that of an earlier leader")
	errOtherHistory = errors.New("the snapshot lacks entries that this member has committed")
)

// Keyless reports whether the member has given up its store, and waits for a snapshot.
func (n *Node) Keyless() bool { return n.Trust.keyless.Load() }

// GiveUpStore deletes the member's keys for good, to make room for the snapshot that s describes. The caller has made
// sure that a majority has applied that snapshot. After an error the member still has its store, or has failed.
func (n *Node) GiveUpStore(s *transfer.Shortage) error {
	if err := n.continuesHistory(s); err != nil {
		return err
	}
	// No snapshot is adopted while the writer runs this. If the commit index is still that of s, the check above holds.
	return n.writer.do(func() error {
		_, err := n.writer.adopter.installPlaceholder(datadir.CauseCatchUp, func() error {
			if now := n.Snapshots.Shortage(); now == nil || n.Corrupt() || !now.Continues(s) {
				return errOfferVoid
			}
			n.Trust.setKeyless(true)
			return nil
		})
		if err == nil {
			n.Logger.Warn("the disk has no room for a second store, so this member has deleted its outdated keys; "+
				"a majority has the current ones, and the leader sends them", zap.Int64("snapshot-bytes", s.Size))
			n.events.Report(event.Snapshot, "%v deleted its outdated keys to make room for a snapshot", n.self)
		}
		return err
	})
}

// continuesHistory returns an error unless the offered snapshot has all that this member has committed. Otherwise the
// store may be the only copy of acknowledged writes. raft makes that check only when a snapshot has arrived.
func (n *Node) continuesHistory(s *transfer.Shortage) error {
	result := make(chan error, 1)
	n.loop.run(func(l *loopState) error {
		switch {
		case ident.Term(s.Offer.GetTerm()) != l.replica.Term(): // the replica compares only with its leader
			result <- errOfferVoid
		case l.replica.ContradictedBy(s.Offer):
			result <- errOtherHistory
			return l.receiveRaft(s.Offer) // records the divergence; raft does not get the message
		default:
			result <- nil
		}
		return nil
	})
	select {
	case err := <-result:
		return err
	case <-n.stop:
		return nodeerror.ErrStopping
	}
}

// keyBytes returns the disk space that GiveUpStore frees. A store without keys is not worth giving up.
func (n *Node) keyBytes() int64 {
	if n.Applied().Versions == 0 {
		return 0
	}
	return int64(n.current.Load().DB.Bytes().Files)
}
