package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// Each name in capital letters that the package's code has is one row of the table, and is on the page of formats.
func TestEveryMarkerHasARow(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	capitals := regexp.MustCompile(`"([A-Z][A-Z0-9_.-]+)"`)
	names := map[string]bool{memberName: true}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, found := range capitals.FindAllStringSubmatch(read(file), -1) {
			names[found[1]] = true
		}
	}
	delete(names, lockName)  // it has no text
	delete(names, ownerName) // it is in --wal-dir

	page := read("../../../docs/dev/formats/datadir.md")
	for _, m := range markers {
		if !names[m.name] {
			t.Errorf("%s has two rows, or no name in capital letters", m.name)
		}
		if !strings.Contains(page, "\n| `"+m.name+"`") {
			t.Errorf("docs/dev/formats/datadir.md does not describe %s", m.name)
		}
		delete(names, m.name)
	}
	for name := range names {
		t.Errorf("%s has no row in markers", name)
	}
}

// An operator removes the data of a member, but not its markers. They must not apply to the next member, whose first
// store has the same name.
func TestInitForgetsAnEarlierMember(t *testing.T) {
	fs := vfs.NewMem()
	create := func() *Dir {
		d, err := Open(fs, "data", Options{})
		if err == nil {
			id := ident.Identity{Cluster: 1, Member: 2, Incarnation: 3}
			err = d.Init(id, "n", func(_, _ string) error { return nil })
		}
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	d := create()
	err := errors.Join(d.SetQuarantine("damage", true), d.SetRanOutOfSpace(true), d.Close())
	for _, name := range []string{formatName, storeName, logName, "store-1"} {
		err = errors.Join(err, fs.RemoveAll(d.join(name)))
	}
	if err != nil {
		t.Fatal(err)
	}

	d = create()
	_, quarantined, errQuarantine := d.Quarantine()
	full, errFull := d.RanOutOfSpace()
	if err := errors.Join(errQuarantine, errFull, d.Close()); err != nil {
		t.Fatal(err)
	}
	if quarantined || full {
		t.Errorf("the new member is quarantined: %v, out of space: %v", quarantined, full)
	}
}
