package admin

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"holdfast/internal/cli/client"
	"holdfast/internal/cli/connect"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// execute runs a command line of holdfast in this process.
func (t *tool) execute(args ...string) (out, notes string, err error) {
	root := &cobra.Command{Use: "holdfast", SilenceUsage: true, SilenceErrors: true}
	if args[0] != "restore" && args[0] != "archive" { // the client's commands are slow to build, and cobra never frees their flags
		client.AddTo(root, connect.Version{}, t.openHistory)
	} else {
		root.AddCommand(&cobra.Command{Use: "snapshot"}) // in the program, package client adds it
	}
	t.addTo(root)
	root.AddCommand(t.keyCommand())
	var stdout, stderr bytes.Buffer
	root.SetArgs(args)
	root.SetOut(&stdout)
	root.SetErr(&stderr)
	err = root.ExecuteContext(context.Background())
	return stdout.String(), stderr.String(), err
}

// holdings are the keys of a store as "get" prints them, its users, and its leases with their TTLs.
type holdings struct{ keys, users, leases string }

// restored returns what a restored member holds. A key whose lease is missing fails the test.
func restored(t *testing.T, fs vfs.FS, path string) (h holdings) {
	t.Helper()
	dir, err := datadir.Open(fs, path, datadir.Options{})
	check(t, err)
	defer dir.Close()
	db, err := store.Open(fs, dir.StoreDir(), dir.Identity(), store.Options{BlockCacheBytes: 1 << 20, MemTableBytes: 1 << 20})
	check(t, err)
	defer db.Close(false)
	applied, err := db.Applied()
	check(t, err)
	leases := map[ident.LeaseID]bool{0: true}
	check(t, lease.EachRecord(db, func(l lease.Lease) error {
		leases[l.ID] = true
		h.leases += fmt.Sprintf("%d:%d ", l.ID, l.TTL)
		return nil
	}))
	check(t, mvcc.LatestVersions(t.Context(), db, applied.Revision, func(
		_ []byte, _ ident.Revision, record []byte,
	) error {
		row, err := mvcc.DecodeRow(record)
		if err == nil && !leases[row.Lease] {
			t.Errorf("the restored key %s has the lease %v, which does not exist", row.Key(), row.Lease)
		}
		h.keys += fmt.Sprintf("%s\n%s\n", row.Key(), row.Value())
		return err
	}))
	users, err := auth.Open(db)
	check(t, err)
	h.users = strings.Join(users.Snapshot().Users(), " ")
	return h
}

// damages are what can happen to a file. nil removes it.
var damages = []struct {
	name string
	do   func(content []byte, at int) []byte
}{
	{"removed", func([]byte, int) []byte { return nil }},
	{"emptied", func([]byte, int) []byte { return []byte{} }},
	{"cut", func(b []byte, at int) []byte { return b[:at:at] }},
	{"changed", func(b []byte, at int) []byte {
		b = bytes.Clone(b)
		b[at] ^= 0xff
		return b
	}},
}
