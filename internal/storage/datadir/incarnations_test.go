package datadir

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// The known incarnations, and the mark that the cluster refuses the directory, survive a power cut.
// A directory that is created again has neither.
func TestIncarnationsAndDisowned(t *testing.T) {
	fs := made(t)
	d := mustOpen(t, fs)
	if known, err := d.Incarnations(); len(known) > 0 || err != nil {
		t.Errorf("a new directory knows %v, %v", known, err)
	}
	known := map[ident.MemberID]uint64{0x8877665544332211: 0x0102030405060708, 9: 1}
	if err := d.SetIncarnations(known); err != nil {
		t.Fatal(err)
	}
	if err := d.CheckOwned(); err != nil {
		t.Error(err)
	}
	if err := d.Disown("member 9 says \"so\""); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	d = mustOpen(t, fs)
	if len(d.Warnings()) > 0 {
		t.Errorf("warnings %q", d.Warnings())
	}
	if got, err := d.Incarnations(); err != nil || !maps.Equal(got, known) {
		t.Errorf("%v, %v", got, err)
	}
	if err := d.CheckOwned(); !errors.Is(err, ErrDisowned) || !strings.Contains(err.Error(), "member 9 says \"so\". The file") {
		t.Error(err)
	}
	full := map[ident.MemberID]uint64{}
	for id := range ident.MemberID(MaxIncarnations) {
		full[^id] = ^uint64(0)
	}
	if err := d.SetIncarnations(full); err != nil {
		t.Error(err)
	}
	if got, err := d.Incarnations(); err != nil || !maps.Equal(got, full) {
		t.Errorf("%d of as many as may be: %v", len(got), err)
	}
	full[1] = 1
	if err := d.SetIncarnations(full); err == nil {
		t.Error("one more is taken")
	}
	mustClose(t, d)

	for _, name := range []string{formatName, storeName, logName, "store-1"} {
		if err := fs.RemoveAll(root + "/" + name); err != nil {
			t.Fatal(err)
		}
	}
	d = mustOpen(t, fs)
	if err := d.Init(identity, "alpha", makeBoth(fs)); err != nil {
		t.Fatal(err)
	}
	if got, err := d.Incarnations(); len(got) > 0 || err != nil {
		t.Errorf("a directory that was made anew knows %v, %v", got, err)
	}
	if err := d.CheckOwned(); err != nil {
		t.Error(err)
	}
	mustClose(t, d)
}

// The golden lines can be opened in all later versions. Invalid lines are damage, and the error has
// the offset of the line.
func TestIncarnationsFormat(t *testing.T) {
	known := map[ident.MemberID]uint64{0x8877665544332211: 0x0102030405060708, 9: 1}
	if got := string(encodeIncarnations(known)); got != golden(t, "INCARNATIONS.v1") {
		t.Errorf("today's program writes\n%s", got)
	}
	if got, err := decodeIncarnations("I", []byte(golden(t, "INCARNATIONS.v1"))); err != nil || !maps.Equal(got, known) {
		t.Errorf("%v, %v", got, err)
	}
	if cause, err := readDisowned(t, []byte(golden(t, "DISOWNED.v1"))); err != nil || cause != "member 9 says so" {
		t.Errorf("%q, %v", cause, err)
	}
	for _, line := range []string{"member 1", "member 0 1", "member 1 0", "Member 1 1", "member 1 1 1", "member x 1"} {
		_, err := decodeIncarnations("I", seal(incarnationsMagic, line))
		var damage *Corruption
		if !errors.As(err, &damage) || damage.Offset != int64(len(incarnationsMagic)+len("\nformat 1\n")) {
			t.Errorf("%q: %v", line, err)
		}
	}
	for _, lines := range [][]string{nil, {"cause x"}, {"cause \"\""}, {"cause \"a\"", "more"}} {
		if _, err := readDisowned(t, seal(disownedMagic, lines...)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%q: %v", lines, err)
		}
	}
}

// readDisowned returns what a directory makes of a file DISOWNED with this content.
func readDisowned(t *testing.T, content []byte) (string, error) {
	d := &Dir{fs: vfs.NewMem(), path: "/"}
	if err := d.writeSealed(disownedName, content); err != nil {
		t.Fatal(err)
	}
	return d.Disowned()
}
