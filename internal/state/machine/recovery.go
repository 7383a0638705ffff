package machine

import (
	"holdfast/internal/state/command"
	"holdfast/internal/state/member"
)

// completeRecovery separates a recovered cluster from the writes that it has lost. A start that was interrupted may
// append the command again, which then changes nothing.
func (p *Pending) completeRecovery(r command.Recovery) error {
	raise := r.Revision - p.writer.Revision()
	if raise <= 0 {
		return nil
	}
	// Clients may have seen later revisions than this store. They must find them compacted, and never used again.
	p.writer.BumpRevision(raise)
	p.raised += raise
	p.digest.compacted(p.writer.Compacted())
	// The last renewals may be lost, and the holders need time to find this site.
	for _, l := range p.leases.Renew(p.leases.IDs(), p.elapsed) {
		p.digest.renewed(l)
	}
	// A backup or an archive with a known mark may have lost writes, so nothing may continue it.
	p.forgetBackups()
	p.setMembers(member.KeepVoters(*p.members, r.Voters))
	return nil
}
