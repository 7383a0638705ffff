package replica

import "go.etcd.io/raft/v3/raftpb"

// A voter forgets a silent leader when it campaigns. A learner never campaigns, so raft leaves it its leader for ever.
// An observer serves clients, and they must learn that it is cut off. Other learners stay as they are in etcd.

// noteSender records that a leader has been heard, if only leaders send such a message.
func (r *Replica) noteSender(m *raftpb.Message) {
	if t := m.GetType(); t == raftpb.MsgHeartbeat || t == raftpb.MsgApp || t == raftpb.MsgSnap {
		r.unheard = 0
	}
}

// observerTick makes an observer forget its leader after the mean time for which a voter waits.
func (r *Replica) observerTick() {
	if !r.state.Learner || !r.Machine().IsObserver(r.id) {
		r.unheard = 0
		return
	}
	if r.unheard++; r.unheard >= r.abstention.election*3/2 {
		_ = r.raw.ForgetLeader() // the error only concerns leader leases, which are not used
	}
}
