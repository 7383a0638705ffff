package backupsource

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/config"
	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

var check = nodetest.Check

// start runs a cluster of one member.
func start(t *testing.T) *nodetest.Member {
	t.Helper()
	_, all := nodetest.StartCluster(t, 1, nil)
	return nodetest.Leader(t, all)
}

// save makes a backup in a directory, as "holdfast backup" does. whole forces a whole backup.
func save(t *testing.T, r *nodetest.Member, fs vfs.FS, whole bool) (f backup.File, reason string) {
	t.Helper()
	dir, err := backup.Open(fs, "backups")
	check(t, err)
	defer dir.Close()
	var since *Point
	if last, ok := dir.Last(); ok && !whole {
		since = &Point{last.BackupID, last.Revision}
	}
	b, err := Open(context.Background(), r, since)
	check(t, err)
	defer b.Close()
	w, err := dir.Create(backup.Header{BackupID: b.Point.Mark, Since: b.Since, Compacted: b.Compacted, Time: time.Unix(int64(b.Point.Revision), 0)})
	check(t, err)
	check(t, b.Send(context.Background(), w.Write))
	f, err = w.Finish()
	check(t, err)
	return f, b.Reason
}

// holdings describes what a restore must bring back: the hash over all versions, and leases, users
// and roles as text.
func holdings(t *testing.T, kv *mvcc.Store, leases *lease.Table, users *auth.Store) string {
	t.Helper()
	hash, compacted, at, err := kv.HashKV(context.Background(), 0)
	check(t, err)
	var b strings.Builder
	fmt.Fprintf(&b, "revision %d compacted %d hash %x keys %d\n", at, compacted, hash, kv.Counts().LiveKeys)
	all := leases.All()
	slices.SortFunc(all, func(a, b lease.Lease) int { return int(a.ID - b.ID) })
	for _, l := range all {
		fmt.Fprintf(&b, "lease %d TTL %d:", l.ID, l.TTL)
		check(t, leases.Keys(l.ID, func(key []byte) bool { fmt.Fprintf(&b, " %q", key); return true }))
		b.WriteByte('\n')
	}
	s := users.Snapshot()
	fmt.Fprintf(&b, "auth %v revision %d\n", s.Enabled(), s.Revision())
	for _, name := range s.Users() {
		fmt.Fprintf(&b, "user %s %x %v\n", name, s.User(name).Hash, s.User(name).Roles)
	}
	for _, name := range s.Roles() {
		fmt.Fprintf(&b, "role %s %v\n", name, s.Role(name).Permissions)
	}
	return b.String()
}

// fastFill is a disk in memory on which a restore fills its log segment quickly. WriteAt of vfs.MemFS extends a file
// byte by byte, and Write does not.
type fastFill struct{ vfs.FS }

func (fs fastFill) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	return &filledFile{File: f}, err
}

type filledFile struct {
	vfs.File
	position int64 // of the next Write
}

func (f *filledFile) WriteAt(p []byte, at int64) (int, error) {
	if at != f.position {
		return f.File.WriteAt(p, at)
	}
	f.position += int64(len(p))
	return f.Write(slices.Clone(p)) // Write may change its argument
}

// bring restores a backup, checks the new store for consistency, and returns its holdings.
func bring(t *testing.T, fs vfs.FS, dir string, chain backup.Chain, revision ident.Revision, o etcdfile.ImportOptions) string {
	t.Helper()
	members, err := config.ParseMembers("one=http://127.0.0.1:2380,two=http://127.0.0.1:2381")
	check(t, err)
	r, err := restore.Backup(context.Background(), restore.Options{From: "backups", DataDir: dir, Name: "two", Token: "new", Members: members, ImportOptions: o, FS: fastFill{fs}}, chain, revision, nil)
	check(t, err)
	db, err := store.Open(fs, fs.PathJoin(dir, "store-1"), r.Identity, store.Options{})
	check(t, err)
	defer db.Close(false)
	kv, err := mvcc.Open(db, mvcc.Options{})
	check(t, err)
	m, err := machine.Open(db, kv, machine.Options{})
	check(t, err)
	defer m.Close()
	report := func(problem string) { t.Errorf("%s: %s", dir, problem) }
	check(t, kv.Check(context.Background(), report))
	check(t, machine.CheckLeases(context.Background(), m.Leases(), kv, report))
	for _, l := range m.Leases().All() {
		if l.Deadline != uint64(l.TTL)*lease.NanosPerSecond {
			t.Errorf("%s: the time of lease %v does not begin anew, it ends at %d", dir, l.ID, l.Deadline)
		}
	}
	if len(m.Members()) != 2 || len(m.Alarms()) != 0 || m.State().Digest != 0 || m.Applied() != (ident.Position{Index: 1, Term: 1}) {
		t.Errorf("the new cluster begins with members %v, alarms %v, %+v", m.Members(), m.Alarms(), m.State())
	}
	return holdings(t, kv, m.Leases(), m.Auth())
}

// TestBackupModel makes random changes, compactions and backups. Each backup must restore the state
// of its moment: every version at every revision, the leases with their keys, users, roles and
// permissions.
func TestBackupModel(t *testing.T) {
	seeds := uint64(2)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { modelBackups(t, rand.New(rand.NewPCG(seed, 7))) })
	}
}

func modelBackups(t *testing.T, random *rand.Rand) {
	r := start(t)
	fs := vfs.NewMem()
	ctx := context.Background()
	do := func(c command.Command) machine.Reply {
		t.Helper()
		c.AuthRevision = command.ByMember
		reply, err := r.Propose(ctx, c)
		check(t, err)
		return reply
	}
	key := func() []byte { return fmt.Appendf(nil, "k%02d", random.IntN(40)) }
	newPut := func() *command.Put {
		p := &command.Put{Key: key(), Value: make([]byte, random.IntN(300))}
		if random.IntN(4) == 0 {
			p.Lease = ident.LeaseID(1 + random.IntN(5))
		}
		return p
	}
	want := map[string]string{} // by the name of a file
	parts := 0
	for range 12 {
		for range random.IntN(60) {
			switch random.IntN(13) {
			case 12:
				var renew command.LeaseRenew
				for i := range 20 {
					renew.IDs = append(renew.IDs, ident.LeaseID(1+i%5))
				}
				do(command.Command{Kind: command.KindLeaseRenew, Payload: command.AppendLeaseRenew(nil, &renew)})
			case 0:
				do(command.Command{Kind: command.KindLeaseGrant, Payload: command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: ident.LeaseID(1 + random.IntN(5)), TTL: 1000})})
			case 1:
				do(command.Command{Kind: command.KindLeaseRevoke, Payload: command.AppendLeaseRevoke(nil, &command.LeaseRevoke{ID: ident.LeaseID(1 + random.IntN(5))})})
			case 2:
				del := command.DeleteRange{Interval: command.NewInterval(key(), nil)}
				if random.IntN(4) == 0 {
					del.Interval = command.NewInterval(key(), []byte{0})
				}
				do(command.Command{Kind: command.KindDelete, Payload: command.AppendDeleteRange(nil, &del)})
			case 3:
				txn := command.Txn{Success: []command.Op{{Put: newPut()}, {Delete: &command.DeleteRange{Interval: command.NewInterval([]byte("k"), []byte("k1"))}}, {Put: newPut()}}}
				txn.Success[0].Put.Key, txn.Success[2].Put.Key = []byte("k00"), []byte("m")
				txn.Success[0].Put.Lease, txn.Success[2].Put.Lease = 0, 0
				do(command.Command{Kind: command.KindTxn, Payload: command.AppendTxn(nil, &txn)})
			case 4:
				change := command.AuthChange{Op: []command.AuthOp{command.UserAdd, command.UserDelete, command.RoleAdd, command.RoleDelete, command.UserGrantRole}[random.IntN(5)],
					User: fmt.Sprint("u", random.IntN(3)), Role: fmt.Sprint("r", random.IntN(3)), Hash: []byte("hash")}
				do(command.Command{Kind: command.KindAuth, Payload: command.AppendAuthChange(nil, &change)})
			default:
				do(command.Command{Kind: command.KindPut, Payload: command.AppendPut(nil, newPut())})
			}
		}
		if random.IntN(2) == 0 {
			to := r.KV().Revision() - ident.Revision(random.IntN(30))
			if reply := do(command.Command{Kind: command.KindCompact, Payload: command.AppendCompaction(nil, &command.Compaction{Revision: to})}); reply.Err == nil && random.IntN(3) > 0 {
				check(t, r.WaitCompacted(ctx, to)) // otherwise the deletion may be only partly done
			}
		}
		f, reason := save(t, r, fs, random.IntN(12) == 0)
		if reason != "" {
			t.Errorf("a whole backup was made because %s", reason)
		}
		if !f.IsFull() {
			parts++
		}
		want[f.Name] = holdings(t, r.KV(), r.Leases(), r.Auth())
	}
	if parts < 6 {
		t.Errorf("only %d backups held changes alone", parts)
	}
	chains, err := backup.List(fs, "backups")
	check(t, err)
	for _, chain := range chains {
		for i := range chain {
			if random.IntN(3) > 0 && i < len(chain)-1 {
				continue
			}
			name := chain[i].Name
			if got := bring(t, fs, "from "+name, chain[:i+1], 0, etcdfile.ImportOptions{}); got != want[name] {
				t.Errorf("%s brings back\n%s\nand not\n%s", name, got, want[name])
			}
		}
	}
}

// TestBackupToRevision restores to revisions between two backups. That works for every revision
// that was not compacted before the later backup. A restore can also raise the revision and mark
// the old ones as compacted.
func TestBackupToRevision(t *testing.T) {
	r := start(t)
	fs := vfs.NewMem()
	save(t, r, fs, false)
	hashes := map[ident.Revision]uint32{}
	empty, _, _, err := r.KV().HashKV(context.Background(), 0)
	check(t, err)
	hashes[1] = empty
	write := func(n int) {
		for i := range n {
			reply, err := r.Propose(context.Background(), nodetest.Put(fmt.Sprint("k", i%7), fmt.Sprint(i)))
			check(t, errors.Join(err, reply.Err))
			hash, _, _, err := r.KV().HashKV(context.Background(), reply.Revision)
			check(t, err)
			hashes[reply.Revision] = hash
		}
	}
	write(20)
	save(t, r, fs, false)
	write(20)
	reply, err := r.Propose(context.Background(), command.Command{Kind: command.KindCompact, Payload: command.AppendCompaction(nil, &command.Compaction{Revision: 30})})
	check(t, errors.Join(err, reply.Err))
	check(t, r.WaitCompacted(context.Background(), 30))
	save(t, r, fs, false)
	chains, err := backup.List(fs, "backups")
	check(t, err)
	if len(chains) != 1 || len(chains[0]) != 3 {
		t.Fatalf("the chains are %v", chains)
	}
	for _, revision := range []ident.Revision{1, 2, 13, 21, 30, 37, 41} {
		chain, err := backup.AtRevision(chains, revision)
		check(t, err)
		got := bring(t, fs, fmt.Sprint("at", revision), chain, revision, etcdfile.ImportOptions{})
		// The hash at a revision depends on the compacted revision. At the first four revisions
		// nothing was compacted.
		if want := fmt.Sprintf("revision %d compacted -1 hash %x", revision, hashes[revision]); revision < 30 && !strings.HasPrefix(got, want) {
			t.Errorf("revision %d has\n%s and not %s", revision, got, want)
		}
		if want := fmt.Sprintf("revision %d compacted 30", revision); revision >= 30 && !strings.HasPrefix(got, want) {
			t.Errorf("revision %d has\n%s", revision, got)
		}
	}
	for revision, want := range map[ident.Revision]string{25: "the nearest are the revisions 21 and 41", 50: "the last ends at revision 41"} {
		if _, err := backup.AtRevision(chains, revision); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("revision %d: %v", revision, err)
		}
	}
	// A key whose lease has ended by the second backup gets that lease back, for a short time.
	for _, c := range []command.Command{
		{Kind: command.KindLeaseGrant, Payload: command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: 7, TTL: 5000})},
		{Kind: command.KindPut, Payload: command.AppendPut(nil, &command.Put{Key: []byte("lock"), Lease: 7})},
		{Kind: command.KindLeaseRevoke, Payload: command.AppendLeaseRevoke(nil, &command.LeaseRevoke{ID: 7})},
	} {
		reply, err := r.Propose(context.Background(), c)
		check(t, errors.Join(err, reply.Err))
	}
	save(t, r, fs, false)
	chains, err = backup.List(fs, "backups")
	check(t, err)
	chain, err := backup.AtRevision(chains, 42)
	check(t, err)
	if got := bring(t, fs, "locked", chain, 42, etcdfile.ImportOptions{}); !strings.Contains(got, "lease 7 TTL 60: \"lock\"") {
		t.Errorf("the lock comes back as\n%s", got)
	}
	raised := bring(t, fs, "raised", chains[0], 0, etcdfile.ImportOptions{BumpRevision: 1000, MarkCompacted: true})
	if !strings.HasPrefix(raised, "revision 1043 compacted 1043") {
		t.Errorf("raised to\n%s", raised)
	}
}

// TestRestoredMembersAreAlike restores the same backups for each member of a new cluster. All
// members must begin with the same records.
func TestRestoredMembersAreAlike(t *testing.T) {
	r := start(t)
	fs := vfs.NewMem()
	for i := range 30 {
		for _, c := range []command.Command{
			{Kind: command.KindLeaseGrant, Payload: command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: ident.LeaseID(i + 1), TTL: 100})},
			{Kind: command.KindPut, Payload: command.AppendPut(nil, &command.Put{Key: fmt.Appendf(nil, "k%d", i%9), Lease: ident.LeaseID(i + 1)})},
		} {
			reply, err := r.Propose(context.Background(), c)
			check(t, errors.Join(err, reply.Err))
		}
		if i%10 == 0 {
			save(t, r, fs, false)
		}
	}
	save(t, r, fs, false)
	chains, err := backup.List(fs, "backups")
	check(t, err)
	members, err := config.ParseMembers("one=http://127.0.0.1:2380,two=http://127.0.0.1:2381")
	check(t, err)
	var begins [2]string
	for i, m := range members {
		o := restore.Options{From: "backups", DataDir: m.Name, Name: m.Name, Token: "new", Members: members, FS: fs}
		o.BumpRevision, o.MarkCompacted = 100, true
		made, err := restore.Backup(context.Background(), o, chains[0], 0, nil)
		check(t, err)
		db, err := store.Open(fs, fs.PathJoin(m.Name, "store-1"), made.Identity, store.Options{})
		check(t, err)
		check(t, db.Visit(nil, nil, func(key, value []byte) error {
			if !store.IsLocal(key) {
				begins[i] += fmt.Sprintf("%x=%x\n", key, value)
			}
			return nil
		}))
		check(t, db.Close(false))
	}
	if begins[0] != begins[1] || len(begins[0]) < 1000 {
		t.Errorf("the first begins with\n%s\nand the second with\n%s", begins[0], begins[1])
	}
}

// TestBackupOfOtherPast requests incremental backups that do not fit the cluster. If the cluster
// does not know the earlier backup, or its history no longer reaches back to it, it sends a whole
// backup and tells the reason.
func TestBackupOfOtherPast(t *testing.T) {
	r := start(t)
	fs := vfs.NewMem()
	last, _ := save(t, r, fs, false)
	for range 9 {
		write := nodetest.Put("k", "v")
		reply, err := r.Propose(context.Background(), write)
		check(t, errors.Join(err, reply.Err))
	}
	for _, c := range []struct {
		since Point
		want  string
	}{
		{Point{last.BackupID, last.Revision}, ""},
		{Point{last.BackupID + 99, last.Revision}, backupOfOther},
		{Point{last.BackupID, 1000}, backupOfOther},
		{Point{last.BackupID, -1}, backupOfOther},
	} {
		b, err := Open(context.Background(), r, &c.since)
		check(t, err)
		if b.Reason != c.want || (b.Since == 0) != (c.want != "") {
			t.Errorf("after %v: since %d, %q", c.since, b.Since, b.Reason)
		}
		check(t, b.Close())
	}
	// The same happens if more has changed than the history keeps.
	r.KV().Retain(mvcc.ForBackups)
	reply, err := r.Propose(context.Background(), command.Command{Kind: command.KindCompact, Payload: command.AppendCompaction(nil, &command.Compaction{Revision: 8})})
	check(t, errors.Join(err, reply.Err))
	check(t, r.WaitCompacted(context.Background(), 8))
	if f, reason := save(t, r, fs, false); reason != backupTooOld || !f.IsFull() {
		t.Errorf("after a compaction: whole %v, %q", f.IsFull(), reason)
	}
}
