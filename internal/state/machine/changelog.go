package machine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// The changelog has one record for each Raft entry that changed something: what it changed, and at whose request.
// Records are made only while a member is registered as a reader, for its audit file or the archive (the continuous
// backup). The cursor is the stored position within an entry that takes several batches. The digest is the running hash
// by which members compare their states.

// changelogBuilder builds the changelog record of the current entry. If a crash interrupts the
// entry, the next process continues with the partial record that the cursor holds.
type changelogBuilder struct {
	enabled bool // a changelog record is made of the current entry
	record  changelog.Record

	leases      []changelog.Lease // granted or ended by the current command
	authRecords []command.Record  // of users and roles, set or deleted by it

	key, value []byte // buffers
}

// begin starts the changelog record of an entry.
func (n *changelogBuilder) begin(on bool) {
	n.enabled = on
	n.record.Callers, n.record.Commands = n.record.Callers[:0], n.record.Commands[:0]
	n.leases, n.authRecords = nil, nil
}

// resume continues the changelog record of an interrupted entry.
func (n *changelogBuilder) resume(c *cursor) error {
	n.begin(c.hasChangelog)
	if !c.hasChangelog {
		return nil
	}
	have, err := changelog.DecodeBody(c.changelogBody)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCursor, err)
	}
	n.record = have
	return nil
}

// partialRecord returns the changelog record so far, for the cursor.
func (n *changelogBuilder) partialRecord(revision ident.Revision) []byte {
	if !n.enabled {
		return nil
	}
	now := n.record
	now.Revision = revision
	return changelog.AppendBody(nil, &now)
}

// maxCallersBack is how far callerOf looks back. It is part of the format, because all members must
// make the same changelog records.
const maxCallersBack = 16

// callerOf returns the index of the caller of c in the changelog record.
func (n *changelogBuilder) callerOf(c *command.Command) int {
	caller := changelog.Caller{Member: c.Origin.Member, Caller: command.Caller{User: c.User}}
	if c.Caller != nil {
		caller.Caller = *c.Caller
	}
	last := len(n.record.Callers) - 1
	for i := last; i >= 0 && i > last-maxCallersBack; i-- {
		if n.record.Callers[i] == caller {
			return i
		}
	}
	n.record.Callers = append(n.record.Callers, caller)
	return last + 1
}

// command returns the command with this number in the changelog record. It is there already if c ends several leases.
func (n *changelogBuilder) command(number int, c *command.Command) *changelog.Command {
	if last := len(n.record.Commands) - 1; last >= 0 && n.record.Commands[last].Number == number {
		return &n.record.Commands[last]
	}
	n.record.Commands = append(n.record.Commands, changelog.Command{Number: number, Kind: c.Kind, Caller: n.callerOf(c)})
	return &n.record.Commands[len(n.record.Commands)-1]
}

// logCommand records a command that was executed and not refused. changed says whether it has changed keys, effects
// whether it has changed anything. The request is kept without password hashes and tokens, and not at all if it writes
// keys or leases.
func (p *Pending) logCommand(c *command.Command, changed, effects bool) {
	n := &p.changelog
	switch c.Kind {
	case command.KindNotices: // audit events; they change nothing, and are always recorded
	case command.KindLeaseExpire, // see logExpiry
		command.KindLeaseRenew, command.KindTokenTouch, command.KindBackupMark: // too many, and nobody asks for them later
		return
	default:
		if !effects {
			return
		}
	}
	noted := n.command(int(p.current.command), c)
	if changed {
		noted.Revision = p.writer.Revision()
	}
	for i := range n.leases {
		if changed && n.leases[i].TTL == 0 {
			n.leases[i].Revision = noted.Revision
		}
	}
	noted.Leases, noted.Records = n.leases, n.authRecords
	n.leases, n.authRecords = nil, nil
	switch c.Kind {
	case command.KindPut, command.KindDelete, command.KindTxn, command.KindLeaseGrant, command.KindLeaseRevoke,
		command.KindReplay, command.KindSourceMetadata:
	case command.KindAuth:
		change, _, err := command.DecodeAuthChange(c.Payload)
		invariant.Check(err == nil, "a change of users was executed and cannot be read: %v", err)
		change.Hash = nil
		noted.Request = command.AppendAuthChange(nil, &change)
	case command.KindAuthenticate:
		grant, _, err := command.DecodeTokenGrant(c.Payload)
		invariant.Check(err == nil, "a login was executed and cannot be read: %v", err)
		noted.Request = []byte(grant.User)
	default:
		noted.Request = c.Payload
	}
}

// logExpiry records that a lease has expired. Each one is recorded by itself, because an
// interruption may come between two of them.
func (p *Pending) logExpiry(id ident.LeaseID, changed bool) {
	n := &p.changelog
	if !n.enabled {
		return
	}
	noted := n.command(int(p.current.command), &p.entry.Commands[p.current.command])
	lease := changelog.Lease{ID: id}
	if changed {
		lease.Revision = p.writer.Revision()
		noted.Revision = lease.Revision
	}
	noted.Leases = append(noted.Leases, lease)
	n.leases = nil
}

// logLease remembers a lease that the current command has granted, or ended if ttl is 0.
func (p *Pending) logLease(id ident.LeaseID, ttl int64) {
	if p.changelog.enabled {
		p.changelog.leases = append(p.changelog.leases, changelog.Lease{ID: id, TTL: ttl})
	}
}

// logAuthRecord remembers a record of a user or a role. Tokens are left out.
func (p *Pending) logAuthRecord(key, value []byte) {
	if p.changelog.enabled && !auth.IsToken(key) {
		p.changelog.authRecords = append(p.changelog.authRecords, command.Record{Key: bytes.Clone(key), Value: bytes.Clone(value)})
	}
}

// writeChangelog writes the changelog record of an entry, unless the entry has changed nothing. It
// is the last step of the digest.
func (p *Pending) writeChangelog(after *store.Applied) {
	n := &p.changelog
	if !n.enabled || len(n.record.Commands) == 0 {
		return
	}
	n.record.Position, n.record.Revision = after.Position, after.Revision
	n.record.Elapsed, n.record.Wall = after.Elapsed, p.entry.Wall
	n.key = changelog.AppendKey(n.key[:0], after.Position.Index)
	n.value = changelog.AppendBody(n.value[:0], &n.record)
	p.digest.records('j', n.value)
	p.digest.end()
	n.value = changelog.Seal(n.value, n.key, p.digest.value)
	p.machine.batch.Set(n.key, n.value)
	clear(n.record.Commands) // they refer to the entry
}

// ChangelogReaders returns the members that read the changelog. Any goroutine may call it. The
// caller must not change the result.
func (m *Machine) ChangelogReaders() *changelog.Readers { return m.readers.Load() }

// ChangelogEnabled reports whether changelog records are made of the entries that follow. Any goroutine may call it.
func (m *Machine) ChangelogEnabled() bool { return len(m.readers.Load().List) > 0 }

// setChangelogReaders changes the readers. It takes effect for the entries after the current one.
func (p *Pending) setChangelogReaders(now changelog.Readers) {
	now.Write(p.machine.batch.Set)
	p.readers = &now
}

// errUnknownMember refuses a reader that is not a member.
var errUnknownMember = errors.New("a member that reads notes is not in the cluster")

// changelogReaderCommand registers or unregisters a member as a reader of the changelog, which is written only while it
// has readers. The command also records the length and the hash of that member's audit file. Only a current member may read.
func (p *Pending) changelogReaderCommand(r command.ChangelogReader) error {
	members := *p.members
	i, found := slices.BinarySearchFunc(members, r.Member, byMemberID)
	if !found || members[i].Removed {
		return errUnknownMember
	}
	p.digest.changelogReader(&r)
	p.setChangelogReaders(p.readers.With(r, p.current.entry.Index))
	return nil
}
