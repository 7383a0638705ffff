package wiring

import (
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/member"
)

// checkOwnDirectory refuses the data directory of another listed member, such as a cloned disk. Two processes would
// otherwise vote and acknowledge writes as one member. Call it before the member connects to the others.
func (m *Member) checkOwnDirectory() error {
	if m.o.Peers == nil || m.config.ForceNewCluster {
		return nil
	}
	list, _ := m.o.Peers() // the last good list will do
	members := m.state.Members()
	i := slices.IndexFunc(members, func(one member.Member) bool { return one.ID == m.dir.Identity().Member })
	if i < 0 || members[i].In([]string{m.o.ListedURL}) || !members[i].In(list) {
		return nil
	}
	if moved, err := m.logMovesMember(members[i].ID); moved || err != nil {
		return err
	}
	return fmt.Errorf("%s has the data of the member at %s, but this one is listed as %s: if it is a copy, such as a cloned disk, start with an "+
		"empty directory; if disks, addresses or names were swapped, swap them back", m.config.DataDir, strings.Join(members[i].PeerURLs, ","), m.o.ListedURL)
}

// logMovesMember reports whether an entry that the store lacks gives the member id its listed URL.
func (m *Member) logMovesMember(id ident.MemberID) (bool, error) {
	const batchBytes = 4 << 20
	var entry command.Entry
	for next, last := m.state.Applied().Index+1, m.log.LastIndex(); next <= last; {
		entries, err := m.log.Entries(next, last+1, batchBytes)
		if err != nil {
			return false, fmt.Errorf("read entry %d from the log: %w", next, err)
		}
		next += ident.Index(len(entries))
		for _, e := range entries {
			if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 || entry.Decode(e.GetData()) != nil {
				continue
			}
			for _, c := range entry.Commands {
				if c.Kind != command.KindMemberUpdate {
					continue
				}
				if u, _, err := command.DecodeMemberUpdate(c.Payload); err == nil && u.ID == id && slices.Contains(u.PeerURLs, m.o.ListedURL) {
					return true, nil
				}
			}
		}
	}
	return false, nil
}
