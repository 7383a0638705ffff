package etcdfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// ImportOptions are the settings of an import.
type ImportOptions struct {
	// BumpRevision is added to the revision. So no revision is used again that clients have seen
	// after the file was created. With MarkCompacted, everything up to the new revision counts as
	// compacted, so that watchers have to read the keys again.
	BumpRevision  int64
	MarkCompacted bool
	// Tenants imports the tenants, the owners of leases, the revocations and the rotations, if Holdfast has saved them
	// in the file.
	Tenants bool
	// TableBytes is the size at which a table of the store is finished; 0 means 64 MiB.
	TableBytes uint64
	// Progress is called regularly with the number of changes that were read. It may be nil.
	Progress func(changes int64)
}

// Summary describes the result of an import.
type Summary struct {
	Revision  ident.Revision
	Compacted ident.Revision // mvcc.NeverCompacted if it was never compacted
	Changes   int64          // number of changes that were read
	Keys      int64          // number of keys that are not deleted
	Leases    int
	Users     int
	Roles     int
	Index     uint64 // index of the last entry of etcd's log that the file contains
	Term      uint64
	Members   map[uint64]bool // members in the file, which may include those of an earlier cluster
	Full      map[uint64]bool // members with the alarm NOSPACE
	// HashCost is the highest cost of a password hash, or 0 if there are no passwords.
	HashCost int
	// OutdatedTenants is the number of tenants that were left out, because an etcd has changed users or roles since.
	OutdatedTenants int
	// OutdatedCredentials is the number of users whose rotations were left out for the same reason.
	OutdatedCredentials int
}

// Import copies the data of the file into a store that only has the first records of a new cluster.
// If it fails, the store must not be used.
func (f *File) Import(ctx context.Context, db *store.DB, o ImportOptions) (Summary, error) {
	i := &importer{ctx: ctx, db: db, o: o}
	err := f.view(i.run)
	return i.summary, err
}

type importer struct {
	ctx     context.Context
	tx      *bolt.Tx
	db      *store.DB
	o       ImportOptions
	summary Summary

	leases map[ident.LeaseID]bool
	batch  *pebble.Batch
	failed error
}

// run copies leases, users and keys into the store, updates its applied record, and flushes it.
func (i *importer) run(tx *bolt.Tx) error {
	i.tx, i.batch = tx, i.db.NewBatch()
	defer func() { _ = i.batch.Close() }()
	owners, err := i.readTenants(tx)
	if err != nil {
		return err
	}
	if err := i.readRevocations(tx); err != nil {
		return err
	}
	if err := i.readFormerUsers(tx); err != nil {
		return err
	}
	if err := i.readLeases(owners); err != nil {
		return err
	}
	credentials, err := i.readCredentials(tx)
	if err != nil {
		return err
	}
	if err := readAuth(tx, credentials, i.set, &i.summary); err != nil {
		return err
	}
	counts, err := i.readKeys()
	if err != nil {
		return err
	}
	applied, err := i.db.Applied()
	if err != nil {
		return err
	}
	if err := i.setRevisions(); err != nil {
		return err
	}
	applied.Revision, applied.Compacted = i.summary.Revision, i.summary.Compacted
	applied.LiveKeys, applied.LiveBytes, applied.Versions = counts.LiveKeys, counts.LiveBytes, counts.Versions
	i.summary.Keys = counts.LiveKeys
	i.set(store.AppliedKey(), store.EncodeApplied(applied))
	if i.failed != nil {
		return i.failed
	}
	if err := i.batch.Commit(pebble.NoSync); err != nil {
		return store.WrapRead("write the imported records", err)
	}
	return i.db.Flush()
}

// set adds a record to the batch. There may be many attachments of leases, so it commits a large batch.
func (i *importer) set(key, value []byte) {
	if i.failed != nil {
		return
	}
	if i.failed = i.batch.Set(key, value, nil); i.failed != nil || i.batch.Len() < batchBytes {
		return
	}
	if i.failed = i.batch.Commit(pebble.NoSync); i.failed == nil {
		i.batch.Reset()
	}
}

// readKeys imports all revisions in etcd's bucket "key" into the store, and attaches the keys to their leases. It sets the
// revision and the number of changes in the summary, and returns the store's counts of keys.
func (i *importer) readKeys() (mvcc.Counts, error) {
	keys := mvcc.NewImporter(i.db, i.o.TableBytes, new(errgroup.Group))
	defer func() { _ = keys.Close() }()
	s := &i.summary
	s.Revision = mvcc.FirstRevision
	file := reading{db: i.tx.DB(), size: i.tx.Size()}
	var kv mvccpb.KeyValue
	var row []byte
	// Only this goroutine reads the file, because damage may make it panic, and File.recoverDamage recovers that.
	err := i.tx.Bucket(bucketKey).ForEach(func(k, v []byte) error {
		file.add(len(k) + len(v))
		if s.Changes++; s.Changes%1024 == 0 {
			if i.ctx.Err() != nil {
				return i.ctx.Err()
			}
			if i.o.Progress != nil {
				i.o.Progress(s.Changes)
			}
		}
		c, err := decodeChange(k, v, &kv)
		if err != nil {
			return err
		}
		s.Revision = max(s.Revision, c.Revision)
		if len(c.Key) == 0 && c.Revision > 0 { // a revision that etcdutl has raised
			keys.AddRevisionBump(c.Revision, c.Sub)
			return nil
		}
		if !c.Deleted {
			c.Row = rowOf(&row, &kv, c.Revision)
		}
		return keys.Add(c)
	})
	if errors.Is(err, mvcc.ErrImpossibleChange) {
		err = fmt.Errorf("%w: %w", ErrNotSnapshot, err)
	}
	if err != nil {
		return mvcc.Counts{}, err
	}
	return keys.Finish(i.ctx, func(row mvcc.Row) error {
		// A key may have a lease that does not exist. etcd accepts this too.
		if i.leases[row.Lease] {
			lease.WriteAttachment(i.set, row.Lease, row.Key())
		}
		return i.failed
	})
}

// setRevisions completes the summary: the compacted revision, etcd's log position, members and NOSPACE alarms. Then it
// raises the revision as the options ask.
func (i *importer) setRevisions() error {
	s := &i.summary
	scheduled, err1 := compactedRevision(i.tx, keyScheduledCompact)
	finished, err2 := compactedRevision(i.tx, keyFinishedCompact)
	if err := cmp.Or(err1, err2, i.readMembers(), i.readAlarms()); err != nil {
		return err
	}
	s.Compacted = max(scheduled, finished)
	s.Revision = max(s.Revision, s.Compacted)
	s.Index, s.Term = getNumber(i.tx, bucketMeta, keyConsistentIndex), getNumber(i.tx, bucketMeta, keyTerm)
	if err := i.o.CheckBump(s.Revision); err != nil {
		return err
	}
	s.Revision += ident.Revision(i.o.BumpRevision)
	if i.o.MarkCompacted {
		s.Compacted = s.Revision
	}
	return nil
}

func (i *importer) readMembers() error {
	i.summary.Members = map[uint64]bool{}
	return each(i.tx, bucketMembers, func(k, _ []byte) error {
		id, err := strconv.ParseUint(string(k), 16, 64)
		if err != nil {
			return fmt.Errorf("%w: the member %q cannot be read", ErrNotSnapshot, k)
		}
		i.summary.Members[id] = true
		return nil
	})
}

// readAlarms finds the members with the alarm NOSPACE.
func (i *importer) readAlarms() error {
	i.summary.Full = map[uint64]bool{}
	return each(i.tx, bucketAlarm, func(k, _ []byte) error {
		var a pb.AlarmMember
		if err := proto.Unmarshal(k, &a); err != nil {
			return fmt.Errorf("%w: an alarm: %w", ErrNotSnapshot, err)
		}
		if a.Alarm == pb.AlarmType_NOSPACE {
			i.summary.Full[a.MemberID] = true
		}
		return nil
	})
}

// maxRevision is the maximum revision after an import. It leaves enough room for later writes.
const maxRevision = 1 << 62

// CheckBump returns an error if the raised revision would exceed maxRevision.
func (o *ImportOptions) CheckBump(from ident.Revision) error {
	if o.BumpRevision < 0 || int64(from) > maxRevision-o.BumpRevision {
		return fmt.Errorf("the revision cannot be raised by %d: give a number from 0 to %d", o.BumpRevision, maxRevision-int64(from))
	}
	return nil
}

// readLeases reads the leases. Each has its whole TTL again, as after a change of the leader in etcd.
func (i *importer) readLeases(owners map[ident.LeaseID]string) error {
	i.leases = map[ident.LeaseID]bool{}
	return each(i.tx, bucketLease, func(_, v []byte) error {
		l, err := decodeLease(v)
		if err != nil || l.ID == 0 || l.TTL <= 0 || l.TTL > lease.MaxTTL {
			return fmt.Errorf("%w: lease %x has a TTL of %d s: %w", ErrNotSnapshot, uint64(l.ID), l.TTL, errors.Join(err, errLease))
		}
		i.leases[ident.LeaseID(l.ID)] = true
		i.summary.Leases++
		id := ident.LeaseID(l.ID)
		lease.Write(i.set, lease.Lease{ID: id, TTL: l.TTL, Deadline: uint64(l.TTL) * 1e9, Owner: owners[id]})
		return i.failed
	})
}

// Users returns the users and roles in the file.
func (f *File) Users() (*auth.Snapshot, error) {
	var records []command.Record
	add := func(key, value []byte) { records = append(records, command.Record{Key: key, Value: value}) }
	if err := f.view(func(tx *bolt.Tx) error { return readAuth(tx, nil, add, new(Summary)) }); err != nil {
		return nil, err
	}
	return auth.ReadUsers(records)
}

// readAuth converts etcd's users, roles and auth revision into records of the store, and passes them to set. It counts
// them in s. credentials has what etcd's records lack of some users.
func readAuth(tx *bolt.Tx, credentials map[string]auth.Credentials, set func(key, value []byte), s *Summary) error {
	var users []auth.User
	var roles []auth.Role
	err := each(tx, bucketAuthUsers, func(k, v []byte) error {
		var u authpb.User
		if err := proto.Unmarshal(v, &u); err != nil {
			return fmt.Errorf("%w: the user %q: %w", ErrNotSnapshot, k, err)
		}
		users = append(users, auth.User{Name: string(k), Hash: u.Password, NoPassword: u.Options.GetNoPassword(), Roles: u.Roles})
		users[len(users)-1].Credentials = credentials[string(k)]
		if cost, err := bcrypt.Cost(u.Password); err == nil {
			s.HashCost = max(s.HashCost, cost)
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = each(tx, bucketAuthRoles, func(k, v []byte) error {
		var r authpb.Role
		if err := proto.Unmarshal(v, &r); err != nil {
			return fmt.Errorf("%w: the role %q: %w", ErrNotSnapshot, k, err)
		}
		role := auth.Role{Name: string(k)}
		for _, p := range r.KeyPermission {
			role.Permissions = append(role.Permissions, command.Permission{
				Type: command.PermissionType(p.PermType), Interval: command.NewInterval(p.Key, p.RangeEnd),
			})
		}
		roles = append(roles, role)
		return nil
	})
	if err != nil {
		return err
	}
	s.Users, s.Roles = len(users), len(roles)
	enabled, revision := authStatus(tx)
	auth.Write(set, enabled, revision, users, roles)
	return nil
}
