package node

import (
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/snapshot/transfer"
	"holdfast/internal/lib/ident"
)

// initTransfers creates the parts that send and receive snapshots, and connects them with the loop and the writer.
func (n *Node) initTransfers() {
	member := transfer.Member{
		Identity: n.Identity, Life: n.life, Clock: n.Clock, Logger: n.Logger,
		Space: n.Space.Verdict, NewID: n.NewID, Call: n.Transport.Call,
		Raft: func() transfer.RaftState {
			s := n.Status()
			return transfer.RaftState{Term: s.Term, Leader: s.Leader, Leading: s.Leading, Commit: s.Index}
		},
	}
	n.stores = transfer.NewSideStores(member, n.Stores, n.FS)
	n.sender = transfer.NewSender(transfer.SenderConfig{
		Member: member, MaxSending: int(n.Settings.MaxSnapshotsSending), MaxAge: n.Settings.SnapshotMaxAge,
		WithStore: n.WithStore, Send: n.Transport.SendSnapshot,
		Wrong:      func() bool { return n.Trust.atLeast(Wrong) },
		IsObserver: func(id ident.MemberID) bool { return n.Replica.Machine().IsObserver(id) },
		NotSent: func(to ident.MemberID) {
			n.runOnLoop(func(l *loopState) error {
				l.node.Replica.SnapshotSent(to, false)
				return nil
			})
		},
	})
	n.Snapshots = transfer.NewReceiver(transfer.ReceiverConfig{
		Member: member, Stores: n.stores, TableBytes: n.SnapshotTables, Reserve: n.MinFreeBytes,
		Bytes: n.metrics.snapshotBytes, Fail: n.Fail,
		Complete: func(in *transfer.Incoming) { n.runOnLoop(func(l *loopState) error { return l.offerToRaft(in) }) },
		Late:     func(m *raftpb.Message) { n.runOnLoop(func(l *loopState) error { return l.receiveRaft(m) }) },
		InstallPlaceholder: func(cause string) (string, error) {
			var old string
			err := n.writer.do(func() (err error) {
				old, err = n.writer.installPlaceholder(cause)
				return err
			})
			if err != nil {
				return "", err // after ErrStopping, the task may still write to old
			}
			return old, nil
		},
	})
}

// NewID returns an id that no run of this member has used.
func (n *Node) NewID() uint64 { return n.Boot + n.ids.Add(1) }

// SnapshotsSending returns the number of members to which snapshots are being sent.
func (n *Node) SnapshotsSending() int { return n.sender.Sending() }
