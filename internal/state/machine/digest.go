package machine

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// digest computes the running digest D, a hash of the effects of all entries. Members compare it to detect that their
// states differ. The machine version names the rules by which all members apply entries. In a new store D is 0. Each of
// the steps below, in this order, replaces D by an xxhash64. The hash has the seed of the machine version (0 in version
// 1) and covers D (8 bytes, big endian) and the bytes of the step:
//
//	each entry that is not empty        'E' | index | elapsed
//	each command that had effects       the bytes of its effects, in the order in which they happened;
//	                                    an expiry of several leases makes a step for each of them
//	each entry that is not empty, last  'N' | live keys | live bytes | versions, from the applied record
//	each change of the configuration    'E' | index | elapsed; then, like the effects of one command, the
//	                                    configuration, each changed member and each cleared alarm; then
//	                                    'N' as above
//
//	the effects of a command:
//	  a key was put        'P' | create revision | mod revision | version | lease | key | value
//	  a key was deleted    'D' | revision | key
//	  history was dropped  'C' | compacted revision
//	  a lease was granted  'G' | lease | TTL in seconds | deadline
//	  a lease was renewed  'R' | lease | deadline
//	  a lease has ended    'X' | lease, after the keys deleted with it
//	  a member changed     'M' | id | its record; the configuration has the id 0
//	  an alarm was raised  'Q' | member | type, and cleared 'q' | member | type
//	  the version rose     'V' | machine version
//	  a backup was marked  'B' | id
//	  users and tokens     'A' | key | value of a record that was set, 'a' | key of one that was deleted
//
// From machine version 2 on there is also
//
//	a reader of the changelog    'J' | member | purpose | 1 if it has gone, else 0 | lines | chain
//	each entry with a changelog record, after 'N'   'j' | the changelog record without digest and checksum
//
// From machine version 4 on there is also
//
//	the migration state     'F' | its record, empty if it was deleted
//
// From machine version 7 on there is also
//
//	the marks of all backups were deleted   'b'
//
// From machine version 8 on, the end of a tenant makes a step for each of its leases. There is also
//
//	a tenant has granted a lease, after 'G'   'O' | name
//
// Numbers are 8 bytes, big endian. A key, a value or a record is written as its length, which is such a number, and its
// bytes. Elapsed is the cluster time after the entry. The digest covers nothing else: no replies, no encoding made by a
// library, and nothing that a member deletes on its own, such as compacted versions.
type digest struct {
	seed    uint64 // seed of the machine version that executes the entry
	value   uint64 // D after the last step
	step    xxhash.Digest
	open    bool // the current step has bytes
	scratch []byte
}

// write adds bytes to the current step of the hash chain. A step begins with the value after the step before it.
func (d *digest) write(b []byte) {
	if !d.open {
		d.open = true
		d.step.ResetWithSeed(d.seed)
		var start [8]byte
		binary.BigEndian.PutUint64(start[:], d.value)
		d.step.Write(start[:])
	}
	d.step.Write(b)
}

// end finishes the current step. A step without bytes does not change D.
func (d *digest) end() {
	if d.open {
		d.value = d.step.Sum64()
		d.open = false
	}
}

func (d *digest) entry(index ident.Index, elapsed uint64) {
	d.numbers('E', uint64(index), elapsed)
	d.end()
}

// counters adds the last step of an entry. It covers the counters, so that a wrong counter on one
// member is noticed even if nothing reads it.
func (d *digest) counters(a *store.Applied) {
	d.numbers('N', uint64(a.LiveKeys), uint64(a.LiveBytes), uint64(a.Versions))
	d.end()
}

// effect adds one changed key. mvcc.Writer calls it for each change.
func (d *digest) effect(deleted bool, row mvcc.Row) {
	if deleted {
		d.numbers('D', uint64(row.Mod))
		d.sized(row.Key())
		return
	}
	d.numbers('P', uint64(row.Create), uint64(row.Mod), uint64(row.Version), uint64(row.Lease))
	d.sized(row.Key(), row.Value())
}

func (d *digest) compacted(revision ident.Revision) { d.numbers('C', uint64(revision)) }

func (d *digest) granted(l lease.Lease)       { d.numbers('G', uint64(l.ID), uint64(l.TTL), l.Deadline) }
func (d *digest) renewed(l lease.Lease)       { d.numbers('R', uint64(l.ID), l.Deadline) }
func (d *digest) leaseEnded(id ident.LeaseID) { d.numbers('X', uint64(id)) }

// numbers adds an effect that consists of a letter from the table above and numbers.
func (d *digest) numbers(what byte, numbers ...uint64) {
	d.scratch = codec.AppendUint64s(append(d.scratch[:0], what), numbers...)
	d.write(d.scratch)
}

// sized adds keys, values or records to the effect that numbers has begun.
func (d *digest) sized(parts ...[]byte) {
	for _, part := range parts {
		d.step.Write(binary.BigEndian.AppendUint64(d.scratch[:0], uint64(len(part))))
		d.step.Write(part)
	}
}

func (d *digest) member(id ident.MemberID, record []byte) {
	d.numbers('M', uint64(id))
	d.sized(record)
}

// records adds an effect that consists of a letter and keys, values or records.
func (d *digest) records(what byte, parts ...[]byte) {
	d.numbers(what)
	d.sized(parts...)
}

func (d *digest) changelogReader(r *command.ChangelogReader) {
	gone := uint64(0)
	if r.Unregister {
		gone = 1
	}
	d.numbers('J', uint64(r.Member), uint64(r.Purpose), gone, r.Lines)
	d.sized(r.Chain)
}
