package machine

import (
	"fmt"
	"slices"

	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// Version is one behaviour of the machine. All members of a cluster use the same version. A committed command raises
// it, once every member supports the next one, so that all apply each entry alike (I5). Any change to what an entry
// does to the store, to the digest or to a refusal needs a new version.
type Version struct {
	Number    uint32
	Kinds     []command.Kind // the commands that it executes
	Digest    string         // the formula of the running digest
	Changelog bool           // it makes changelog records if a member reads them, and knows entries that name callers
	Packs     bool           // members may store rows in packed form
	Order     bool           // versions of keys keep their order within a revision, and HashKV is that of etcd
	Blobs     bool           // members may store large values in blob files
	Auth      auth.Rules     // when a JSON web token is outdated, and how many simple tokens a user may have
	seed      uint64         // seed of the digest's hash
}

// Versions lists all versions that this program supports, oldest first and without gaps.
var Versions = andNext([]Version{
	{
		Number: 1,
		Kinds:  firstKinds,
		Digest: "xxhash64 chain 1",
	},
	{
		Number:    2,
		Kinds:     secondKinds,
		Digest:    "xxhash64 chain 1 with notes",
		Changelog: true,
	},
	{
		Number:    3,
		Kinds:     secondKinds,
		Digest:    "xxhash64 chain 1 with notes",
		Changelog: true,
		Order:     true,
	},
	{
		Number:    4,
		Kinds:     followKinds,
		Digest:    "xxhash64 chain 1 with notes and following",
		Changelog: true,
		Order:     true,
	},
	{
		Number:    5,
		Kinds:     followKinds,
		Digest:    "xxhash64 chain 1 with notes and following",
		Changelog: true,
		Order:     true,
		Packs:     true,
	},
	{
		Number:    6,
		Kinds:     followKinds,
		Digest:    "xxhash64 chain 1 with notes and following",
		Changelog: true,
		Order:     true,
		Packs:     true,
		Blobs:     true,
	},
	{
		Number:    7,
		Kinds:     recoveryKinds,
		Digest:    "xxhash64 chain 1 with notes, following and recoveries",
		Changelog: true,
		Order:     true,
		Packs:     true,
		Blobs:     true,
	},
	{
		Number:    8,
		Kinds:     tenantKinds,
		Digest:    "xxhash64 chain 1 with notes, following, recoveries and owners",
		Changelog: true,
		Order:     true,
		Packs:     true,
		Blobs:     true,
		Auth:      auth.Rules{LastingJWTs: true, MaxTokens: auth.MaxTokens},
	},
	{
		Number:    9,
		Kinds:     accessKinds,
		Digest:    "xxhash64 chain 1 with notes, following, recoveries and owners",
		Changelog: true,
		Order:     true,
		Packs:     true,
		Blobs:     true,
		Auth:      auth.Rules{LastingJWTs: true, MaxTokens: auth.MaxTokens, Tombstones: true, TenantsRaise: true},
	},
})

// withNext is set by the linker for the test of upgrades, which needs a build with one more version.
var withNext string

// andNext adds that version in such a build. It differs from the last in its digest only, so that the test notices
// members that do not switch at the same entry.
func andNext(versions []Version) []Version {
	if withNext == "" {
		return versions
	}
	next := versions[len(versions)-1]
	next.Number++
	next.Digest, next.seed = next.Digest+", with another seed", uint64(next.Number)
	return append(versions, next)
}

// firstKinds are the commands of version 1.
var firstKinds = []command.Kind{
	command.KindPut, command.KindDelete, command.KindTxn, command.KindCompact,
	command.KindLeaseGrant, command.KindLeaseRevoke, command.KindLeaseRenew, command.KindLeaseExpire,
	command.KindAuth, command.KindAuthenticate, command.KindTokenTouch,
	command.KindMemberPublish, command.KindMemberUpdate, command.KindAlarm, command.KindVersionRaise,
	command.KindMemberChange, command.KindBackupMark,
}

// secondKinds are the commands of version 2.
var secondKinds = append(firstKinds[:len(firstKinds):len(firstKinds)], command.KindChangelogReader, command.KindNotices)

// followKinds are the commands of version 4.
var followKinds = append(secondKinds[:len(secondKinds):len(secondKinds)], command.KindReplay, command.KindFollow, command.KindSourceMetadata)

// recoveryKinds are the commands of version 7.
var recoveryKinds = append(slices.Clip(followKinds), command.KindRecovery)

// tenantKinds are the commands of version 8.
var tenantKinds = append(slices.Clip(recoveryKinds), command.KindTenant)

// accessKinds are the commands of version 9.
var accessKinds = append(slices.Clip(tenantKinds),
	command.KindAccessLoad,
	command.KindCredential,
	command.KindRevocations,
)

const (
	ChangelogVersion = 2 // the first version that makes changelog records
	FollowVersion    = 4 // the first version that follows other stores
	RolesVersion     = 7 // the first version that has observers and recoveries
	TokensVersion    = 8 // the first version with lasting JSON web tokens, and a limit of simple tokens
	TenantsVersion   = 8 // the first version that has tenants
	AccessVersion    = 9 // the first version that loads access files, rotates credentials and stores revocations
	ArbiterVersion   = 9 // the first version that has an arbiter
	ReportsVersion   = 9 // the first version whose members all read short health reports
	PeersVersion     = 8 // the newest version of the oldest release that members accept as a peer
)

// Oldest returns the oldest version that this program supports. The first store of a new cluster has it, so that
// members of different builds create the same store. The leader raises it later (leadertask.Versions).
func Oldest() uint32 { return Versions[0].Number }

// Latest returns the newest version that this program supports.
func Latest() uint32 { return Versions[len(Versions)-1].Number }

// CheckVersion returns ErrNewerMachine if this program does not support the version of a store. Call it
// before reading other records, which a newer version may have changed.
func CheckVersion(number uint32) error {
	if findVersion(number) == nil {
		return fmt.Errorf("%w: it has cluster format version %d, this build knows up to %d",
			ErrNewerMachine, number, Latest())
	}
	return nil
}

// findVersion returns the version with this number, or nil if this program does not support it.
func findVersion(number uint32) *Version {
	for i := range Versions {
		if Versions[i].Number == number {
			return &Versions[i]
		}
	}
	return nil
}

// raiseVersion switches to a newer machine version, the cluster-wide rules for applying entries, from the next entry
// on. So a whole entry runs under one version, even if a crash interrupts it. A version that is not higher changes
// nothing; one that this program does not support stops the member (I5).
func (p *Pending) raiseVersion(raise command.VersionRaise) error {
	number := raise.Version
	if number <= p.version {
		return nil
	}
	if findVersion(number) == nil {
		return fmt.Errorf("%w: the cluster has moved to cluster format version %d, this build knows up to %d",
			ErrNewerMachine, number, Latest())
	}
	p.version = number
	p.digest.numbers('V', uint64(number))
	return nil
}

// replayVersionRaises repeats the version raises among the commands before first, when an entry is resumed after a
// crash. The store's applied record does not have them, because it is that of the moment before the entry.
func (p *Pending) replayVersionRaises(first int) error {
	for i := range first {
		c := &p.entry.Commands[i]
		if c.Kind != command.KindVersionRaise {
			continue
		}
		raise, whole, err := command.DecodeVersionRaise(c.Payload)
		if err := requireKnown(whole, err); err != nil {
			return err
		}
		if findVersion(raise.Version) == nil {
			return fmt.Errorf("%w: command %d names cluster format version %d", ErrNewerMachine, i, raise.Version)
		}
		p.version = max(p.version, raise.Version)
	}
	return nil
}

// executes reports whether v supports commands of this kind.
func (v *Version) executes(k command.Kind) bool { return slices.Contains(v.Kinds, k) }

// RefuseNewer is CheckVersion for the header of a snapshot. It accepts all versions that are not too new.
func RefuseNewer(version uint32) error {
	if version > Latest() {
		return CheckVersion(version)
	}
	return nil
}
