package store

import (
	"errors"
	"flag"
	"os"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

var writeGolden = flag.Bool("write-golden", false, "make the golden directory of this format version where there is none yet")

// A store of format 1 can be read, byte for byte as it was stored. The golden directory is never
// written again, so the test copies it into memory before opening it.
func TestGolden(t *testing.T) {
	dir := "testdata/store-1"
	if testBlobs {
		dir += "-blobs"
	}
	if _, err := os.Stat(dir); *writeGolden && errors.Is(err, os.ErrNotExist) {
		mem := vfs.NewMem()
		h := buildHistory(t, mem, 4)
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if ok, err := vfs.Clone(mem, vfs.Default, "data/store", dir); err != nil || !ok {
			t.Fatal(ok, err)
		}
		if err := os.WriteFile(dir+".txt", []byte(h[12]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	expected, err := os.ReadFile(dir + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	mem := vfs.NewMem()
	if ok, err := vfs.Clone(vfs.Default, mem, dir, "data/store"); err != nil || !ok {
		t.Fatal(ok, err)
	}
	if broken, err := Check(mem, "data/store"); err != nil || len(broken) > 0 {
		t.Fatal(broken, err)
	}
	db := testOpen(t, mem, Options{})
	if got := contents(t, db); got != string(expected) {
		t.Errorf("the golden store holds\n%s", got)
	}
	if p, err := db.Durable(); err != nil || p != (ident.Position{Index: 12, Term: 1}) {
		t.Errorf("durable is %v, %v", p, err)
	}
}

// The two records have the bytes that are written down here.
func TestRecordLayouts(t *testing.T) {
	a := Applied{
		Position: ident.Position{Index: 1, Term: 2}, Revision: 3, Compacted: 4, Digest: 5, Elapsed: 6, MachineVersion: 7,
		LiveKeys: 8, LiveBytes: 9, Versions: 10,
	}
	golden(t, "applied-1.bin", EncodeApplied(a))
	golden(t, "identity-1.bin", encodeIdentity(1, testIdentity))
}

// The local records keep their keys and their bytes. Each golden file has the key, followed by the value.
func TestLocalRecordLayouts(t *testing.T) {
	fs := vfs.NewMem()
	mustAll(t, Create(fs, "store", testIdentity, nil))
	db, err := Open(fs, "store", testIdentity, Options{})
	mustAll(t, err)
	defer db.Close(false)
	mustAll(t, db.SetPurgedAfter(0x0102))
	purged, _, err := Get(db, purgedKey, "read the record")
	mustAll(t, err)
	golden(t, "local-purged-1.bin", slices.Concat(purgedKey, purged))
	if mark, ok, err := PurgedAfter(db); mark != 0x0102 || !ok {
		t.Errorf("the purge reads as %#x, %v", mark, err)
	}

	db.UseBlobs()
	mustAll(t, separateAll(t, db))
	separated, found, err := Get(db, separatedKey, "read the record")
	if !found {
		t.Errorf("the search for large values has left no record: %v", err)
	}
	golden(t, "local-separated-1.bin", slices.Concat(separatedKey, separated))

	position := ident.Position{Index: 3, Term: 4}
	golden(t, "local-adopted-1.bin", slices.Concat(adoptedKey, encodeAdopted(position)))
	if got, err := decodeAdopted(encodeAdopted(position)); got != position || err != nil {
		t.Errorf("the mark reads as %v, %v", got, err)
	}
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := "testdata/" + name
	if _, err := os.Stat(path); *writeGolden && errors.Is(err, os.ErrNotExist) {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	expected, err := os.ReadFile(path)
	if err != nil || string(expected) != string(got) {
		t.Errorf("%s: expected %x, got %x, %v", name, expected, got, err)
	}
}
