package changelog

import (
	"encoding/hex"
	"errors"
	"flag"
	"os"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

var rewrite = flag.Bool("rewrite", false, "write the golden file anew")

// example has every part that a changelog record can have.
var example = Record{
	Position: ident.Position{Index: 300, Term: 7}, Revision: 1000, Elapsed: 5e9, Wall: 1796144599998000000, Digest: 0x0123456789abcdef,
	Callers: []Caller{
		{1, command.Caller{User: "ops", Certificate: "ops.example", Address: "10.0.0.7:51234", Through: "gateway"}},
		{2, command.Caller{}},
	},
	Commands: []Command{
		{Number: 0, Kind: command.KindPut, Revision: 996},
		{Number: 2, Kind: command.KindTxn, Revision: 997},
		{Number: 3, Kind: command.KindLeaseExpire, Caller: 1, Revision: 999, Leases: []Lease{{ID: -5, Revision: 998}, {ID: 6, Revision: 999}, {ID: 7}}},
		{Number: 4, Kind: command.KindLeaseGrant, Leases: []Lease{{ID: 8, TTL: 60}}},
		{Number: 9, Kind: command.KindAuth, Request: []byte("request"), Records: []command.Record{{Key: []byte("au1\x00"), Value: []byte("record")}, {Key: []byte("au2\x00")}}},
		{Number: 10, Kind: command.KindDelete, Revision: 1000},
	},
}

func encode(n *Record) (key, value []byte) {
	key = AppendKey(nil, n.Position.Index)
	return key, Seal(AppendBody(nil, n), key, n.Digest)
}

func normal(n Record) Record {
	for i := range n.Commands {
		for j := range n.Commands[i].Records {
			if r := &n.Commands[i].Records[j]; len(r.Value) == 0 {
				r.Value = nil
			}
		}
	}
	return n
}

// The format of version 1 stays as the golden file has it.
func TestGolden(t *testing.T) {
	const path = "testdata/note-v1.hex"
	key, value := encode(&example)
	got := hex.Dump(key) + "\n" + hex.Dump(value)
	if *rewrite {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || got != string(want) {
		t.Errorf("%v: it is written as\n%s", err, got)
	}
	if n, err := Decode(key, value); err != nil || !reflect.DeepEqual(normal(n), example) {
		t.Errorf("%v: it is read as\n%+v\nnot\n%+v", err, n, example)
	}
}

// Every flipped bit and every truncation is found.
func TestDamage(t *testing.T) {
	key, value := encode(&example)
	for _, b := range [][]byte{key, value} {
		for bit := range len(b) * 8 {
			b[bit/8] ^= 1 << (bit % 8)
			if _, err := Decode(key, value); !errors.Is(err, ErrCorrupt) {
				t.Errorf("bit %d: %v", bit, err)
			}
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
	for n := range value {
		if _, err := Decode(key, value[:n]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
}

// A decoded record encodes to the same bytes again, so members with the same records have the
// same digest (J2).
func FuzzBody(f *testing.F) {
	f.Add(AppendBody(nil, &example))
	f.Add(AppendBody(nil, &Record{Revision: 1}))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := DecodeBody(b)
		if err != nil {
			return
		}
		if again := AppendBody(nil, &n); string(again) != string(b) {
			t.Errorf("%x is read as %+v and written as %x", b, n, again)
		}
	})
}

// Notices that were read are written as the same bytes again.
func FuzzNotices(f *testing.F) {
	n := Notices{Dropped: 300, List: []Notice{{Wall: -5, Caller: example.Callers[0].Caller, Method: "Put", Request: `key:"a"`, Result: "refused"}, {}}}
	if got, err := DecodeNotices(AppendNotices(nil, &n)); err != nil || !reflect.DeepEqual(got, n) {
		f.Errorf("%v: %+v is read as %+v", err, n, got)
	}
	f.Add(AppendNotices(nil, &n))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := DecodeNotices(b)
		if err != nil {
			return
		}
		if again := AppendNotices(nil, &n); string(again) != string(b) {
			t.Errorf("%x is read as %+v and written as %x", b, n, again)
		}
	})
}

// open returns an empty store, which the end of the test closes.
func open(t *testing.T) *store.DB {
	identity := ident.Identity{Cluster: 1, Member: 2, Incarnation: 3}
	fs := vfs.NewMem()
	if err := store.Create(fs, "store", identity, func(func(key, value []byte)) error { return nil }); err != nil {
		t.Fatal(err)
	}
	db, err := store.Open(fs, "store", identity, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close(true) })
	return db
}

// Each revision leads to the command that has made it, however many entries have no changelog record.
func TestFinder(t *testing.T) {
	db := open(t)
	find := func(f *Finder, revision ident.Revision) (index ident.Index, number int) {
		n, c, ok, err := f.Find(revision)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return 0, 0
		}
		return n.Position.Index, c.Number
	}
	empty, err := OpenFinder(db)
	if err != nil {
		t.Fatal(err)
	}
	if index, _ := find(empty, 1); index != 0 {
		t.Errorf("there is a note at %d", index)
	}
	if err := empty.Close(); err != nil {
		t.Error(err)
	}
	type place struct {
		index  ident.Index
		number int
	}
	want := map[ident.Revision]place{}
	index := ident.Index(10)
	for revision := ident.Revision(100); revision < 400; revision += 3 {
		index += 1 + ident.Index(revision*revision%17)
		n := Record{Position: ident.Position{Index: index, Term: 1}, Revision: revision + 1, Callers: []Caller{{}}, Commands: []Command{
			{Number: 1, Kind: command.KindPut, Revision: revision},
			{Number: 4, Kind: command.KindLeaseExpire, Revision: revision + 1, Leases: []Lease{{ID: 1, Revision: revision + 1}}},
		}}
		key, value := encode(&n)
		if err := db.Set(key, value, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		want[revision], want[revision+1] = place{index, 1}, place{index, 4}
	}
	f, err := OpenFinder(db)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for revision := ident.Revision(500); revision > 90; revision-- {
		if i, n := find(f, revision); (place{i, n}) != want[revision] {
			t.Errorf("revision %d was made by command %d of entry %d, not by %v", revision, n, i, want[revision])
		}
	}
}

// A reader gets the records after the index that it names, or learns that some are gone (J3).
func TestRead(t *testing.T) {
	db := open(t)
	reader := command.ChangelogReader{Member: 2, Purpose: command.ForAudit, Lines: 5, Chain: []byte("chain")}
	set := func(key, value []byte) {
		if err := db.Set(key, value, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	read := func(last ident.Index) (found []ident.Index, err error) {
		err = Read(db, last, func(n *Record) error {
			found = append(found, n.Position.Index)
			return nil
		})
		return found, err
	}
	if _, err := read(0); !errors.Is(err, ErrGone) {
		t.Errorf("before there are any: %v", err)
	}
	Readers{}.With(reader, 4).Write(set)
	if s, err := LoadReaders(db); err != nil || s.Since != 4 ||
		!reflect.DeepEqual(s.List, []command.ChangelogReader{reader}) {
		t.Errorf("the readers are %+v, %v", s, err)
	}
	for _, index := range []ident.Index{5, 7, 300} {
		n := Record{Position: ident.Position{Index: index, Term: 1}, Revision: 1}
		set(encode(&n))
	}
	for last, want := range map[ident.Index][]ident.Index{4: {5, 7, 300}, 5: {7, 300}, 299: {300}, 300: nil} {
		if got, err := read(last); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("after %d: %v, %v", last, got, err)
		}
	}
	if _, err := read(3); !errors.Is(err, ErrGone) {
		t.Errorf("before notes were made: %v", err)
	}
	if err := Delete(db, 5); err != nil {
		t.Fatal(err)
	}
	if _, err := read(4); !errors.Is(err, ErrGone) {
		t.Errorf("below the floor: %v", err)
	}
	if got, err := read(5); err != nil || !reflect.DeepEqual(got, []ident.Index{7, 300}) {
		t.Errorf("after a deletion: %v, %v", got, err)
	}
}
