package datadir

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// A directory with data is named to a member that starts inside it or beside it.
func TestNeighbours(t *testing.T) {
	fs := vfs.NewMem()
	for path, o := range map[string]Options{"/state/flat": {}, "/state/nested": {Nested: true}} {
		if err := createWith(fs, path, o); err != nil {
			t.Fatal(err)
		}
	}
	mustWrite(t, fs, "/state/etcd/member/wal/0.wal", "")
	mustWrite(t, fs, "/state/other/file", "")
	for root, want := range map[string][]string{
		"/state/new":       {"/state/etcd", "/state/flat", "/state/nested"},
		"/state/flat/new":  {"/state/flat"},
		"/state/other/new": nil,
	} {
		if got := Neighbours(fs, root, nil); !slices.Equal(got, want) {
			t.Errorf("%s: %q, not %q", root, got, want)
		}
	}
	// The packaged unit uses the folder member, which is a file after a restore into its parent.
	if _, err := Open(fs, "/state/flat/member", Options{}); err == nil || !strings.Contains(err.Error(), "--data-dir=/state/flat.") {
		t.Errorf("below a restored directory: %v", err)
	}
}

// Only a sole member with the same peer URL that does not run is a reason to refuse a new cluster beside it.
func TestStoppedSoleMember(t *testing.T) {
	for _, o := range []Options{{}, {Nested: true}} {
		fs := vfs.NewMem()
		must(t, createWith(fs, "/state/old", o))
		expect := func(when, want, url string, id ident.MemberID) {
			t.Helper()
			if got := StoppedSoleMember(fs, "/state/new", []string{url}, []ident.MemberID{id}); got != want {
				t.Errorf("%s: %q, not %q", when, got, want)
			}
		}
		change := func(do func(*Dir) error) {
			d, err := Open(fs, "/state/old", o)
			must(t, err)
			expect("while it runs", "", "u", identity.Member)
			must(t, errors.Join(do(d), d.Close()))
		}
		expect("with its id", "/state/old", "u", identity.Member)
		expect("with another id", "", "u", identity.Member+1)
		change(func(d *Dir) error { return d.SetServedAt([]string{"u"}) })
		expect("where it has served", "/state/old", "u", identity.Member+1)
		change(func(d *Dir) error { return d.SetIncarnations(map[ident.MemberID]uint64{7: 7}) })
		expect("with other members", "", "u", identity.Member)
	}
}
