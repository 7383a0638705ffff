package backupsource

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/seed"
)

// A full backup has no value that was deleted and compacted, whether or not the sweep has run, and no name of a swept
// key. The restored store is packed again, so it is about as large as the original.
func TestFullBackupHasOnlyWhatCanBeRead(t *testing.T) {
	r, random := start(t), seed.Rand(t)
	text := func(n int) (s string) {
		for len(s) < n {
			s += fmt.Sprintf("%016x", random.Uint64())
		}
		return s
	}
	do := func(c command.Command) {
		reply, err := r.Propose(t.Context(), c)
		check(t, errors.Join(err, reply.Err))
	}
	raise := command.VersionRaise{Version: machine.Latest()} // early versions do not pack
	do(command.Command{Kind: command.KindVersionRaise, Payload: command.AppendVersionRaise(nil, &raise)})
	password, template := text(64), text(4000)
	save(t, r, vfs.NewMem(), true) // the store keeps the names of later changes for this backup
	for i := range 40 {
		do(nodetest.Put(fmt.Sprint("/registry/secrets/gone-", i), password+text(16)))
	}
	for i := range 200 {
		do(nodetest.Put(fmt.Sprint("/registry/pods/", i), template+text(16)))
	}
	gone := command.DeleteRange{Interval: command.NewInterval([]byte("/registry/secrets/"), []byte("/registry/secrets0"))}
	do(command.Command{Kind: command.KindDelete, Payload: command.AppendDeleteRange(nil, &gone)})
	do(nodetest.Put("last", "v"))
	r.KV().Retain(mvcc.ForArchive, 2) // as a lagging archive does, this holds the sweep back
	compacted := r.KV().Revision()
	do(command.Command{Kind: command.KindCompact, Payload: command.AppendCompaction(nil, &command.Compaction{Revision: compacted})})

	for _, forbidden := range [][]string{{password[8:40]}, {password[8:40], "gone-"}} {
		fs := vfs.NewMem()
		f, _ := save(t, r, fs, true)
		check(t, f.EachRecord(fs, "backups", func(key, value []byte) error {
			for _, secret := range forbidden {
				if bytes.Contains(key, []byte(secret)) || bytes.Contains(value, []byte(secret)) || store.IsDictionary(key) {
					return fmt.Errorf("the record %q is a dictionary, or has %s", key, secret)
				}
			}
			return nil
		}))
		want := holdings(t, r.KV(), r.Leases(), r.Auth())
		if got := bring(t, fs, "restored", backup.Chain{f}, 0, etcdfile.ImportOptions{}); got != want {
			t.Errorf("the restore has %s, want %s", got, want)
		}
		var original int
		check(t, r.WithStore(func(db *store.DB) error { original = rowBytes(t, db); return nil }))
		if restored := restoredRowBytes(t, fs); restored > original*11/10 || original > 200*len(template)/2 {
			t.Errorf("the rows had %d bytes, and have %d after the restore", original, restored)
		}

		r.KV().Retain(mvcc.ForArchive)
		do(nodetest.Put("last", "w"))
		compacted++
		do(command.Command{Kind: command.KindCompact, Payload: command.AppendCompaction(nil, &command.Compaction{Revision: compacted})})
		check(t, r.WaitCompacted(t.Context(), compacted))
	}
}

// rowBytes returns the size of the versions as a store has them.
func rowBytes(t *testing.T, db *store.DB) (size int) {
	check(t, store.Walk(db, store.FamilyOptions(store.FamilyVersion), "read", func(_, row []byte) error {
		size += len(row)
		return nil
	}))
	return size
}

func restoredRowBytes(t *testing.T, fs vfs.FS) int {
	dir, err := datadir.Open(fs, "restored", datadir.Options{})
	check(t, err)
	defer dir.Close()
	db, err := store.Open(fs, dir.StoreDir(), dir.Identity(), store.Options{})
	check(t, err)
	defer db.Close(false)
	return rowBytes(t, db)
}
