package machine

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// A recovery keeps keys and fences, and forgets backups. A second one changes nothing. The digest pins the behaviour
// of machine version 7.
func TestRecovery(t *testing.T) {
	fs := vfs.NewMem()
	r := createHarness(t, fs, mvcc.Options{}, Options{})
	r.do(&command.VersionRaise{Version: RolesVersion})
	self := []uint64{uint64(r.Members()[0].ID)}
	r.configure(&raftpb.ConfState{Voters: append(self, 5), Learners: []uint64{6}},
		command.MemberStep{Op: command.AddVoter, ID: 5, PeerURLs: []string{"east"}},
		command.MemberStep{Op: command.AddObserver, ID: 6, PeerURLs: []string{"west"}})
	r.do(put("kept", "1"))
	r.do(&command.LeaseGrant{ID: 1, TTL: 10})
	r.do(&command.BackupMark{ID: 9})
	r.do(&command.Follow{Op: command.RaiseFence, Fence: 3})
	r.configure(&raftpb.ConfState{Voters: self})
	granted := r.Leases().All()[0].Deadline
	recovery := &command.Recovery{Revision: 1_000_000_002, Voters: []string{"west"}}
	r.do(recovery)
	renewed := r.Leases().All()[0].Deadline
	r.do(recovery)
	r.close(true)

	r = openHarness(t, fs, mvcc.Options{}, Options{})
	defer r.close(false)
	const digest = 0x9cd8d248a0632d19
	a := r.State()
	if a.Revision != recovery.Revision || a.Compacted != a.Revision || a.LiveKeys != 1 || a.Digest != digest {
		t.Errorf("the state is %+v with the digest %#x", a, a.Digest)
	}
	if deadline := r.Leases().All()[0].Deadline; renewed <= granted || deadline != renewed {
		t.Errorf("the lease's deadline went from %d to %d and %d", granted, renewed, deadline)
	}
	if len(r.backups) > 0 || len(r.Following().Fences) != 1 || !r.IsObserver(5) || r.IsObserver(6) {
		t.Errorf("backups %v, fences %v, members %+v", r.backups, r.Following().Fences, r.AllMembers())
	}
}

// A member of an older release could not apply the step, so no member does.
func TestObserversNeedTheirVersion(t *testing.T) {
	r := createHarness(t, vfs.NewMem(), mvcc.Options{}, Options{})
	defer r.close(false)
	r.do(&command.VersionRaise{Version: RolesVersion - 1})
	cs := &raftpb.ConfState{Voters: []uint64{uint64(r.Members()[0].ID)}, Learners: []uint64{6}}
	change := r.pack(&command.MemberChange{Steps: []command.MemberStep{{Op: command.AddObserver, ID: 6}}})
	if err := r.Begin(testLocal).Configure(r.next(), cs, change); !errors.Is(err, ErrUnknownEntry) {
		t.Error(err)
	}
}
