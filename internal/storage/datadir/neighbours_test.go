package datadir

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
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
