package store

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// The test changes each byte of the manifest, and truncates the manifest at each length. A store
// that is refused keeps all its tables. A store that opens has lost no more than the last record of
// the manifest, and new writes replace the old values. (A truncated manifest can equal an earlier
// intact one; the log must decide then.)
func TestDamagedManifest(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	fs := vfs.NewMem()
	buildHistory(t, fs, 5)
	db, err := Open(fs, "data/store", testIdentity, Options{ManualCompactions: true})
	if err != nil {
		t.Fatal(err)
	}
	at := ident.Index(16)
	for ; at < 19; at++ {
		write(t, db, at)
	}
	if err := db.Close(false); err != nil {
		t.Fatal(err)
	}
	desc, err := pebble.Peek("data/store", fs)
	if err != nil {
		t.Fatal(err)
	}
	name := fs.PathBase(desc.ManifestFilename)
	size := fileSize(t, fs, desc.ManifestFilename)
	outcomes := map[string]int{}
	for offset := range size {
		outcomes["changed, "+reopened(t, flip(t, fs, name, offset, 1<<(offset%8)), at-1, at-2)]++
		outcomes["cut, "+reopened(t, altered(t, fs, name, func(content []byte) []byte { return content[:offset] }), at-1, 0)]++
	}
	t.Logf("%d bytes: %v", size, outcomes)
	for _, o := range []string{"changed, refused", "changed, older", "cut, refused", "cut, older"} {
		if outcomes[o] == 0 {
			t.Errorf("no store was %s: %v", o, outcomes)
		}
	}
}

// grown makes a store that was at position 1, and then at 2. In between its manifest has grown from
// before to size bytes, by a record that contains key.
func grown(t *testing.T, key string) (fs *vfs.MemFS, manifest string, before, size int) {
	t.Helper()
	fs = vfs.NewMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, fs, Options{ManualCompactions: true})
	write(t, db, 1)
	desc, err := pebble.Peek("data/store", fs)
	if err != nil {
		t.Fatal(err)
	}
	before = fileSize(t, fs, desc.ManifestFilename)
	if err := db.Set(AppendKey(nil, FamilyVersion, key), nil, pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	write(t, db, 2)
	if err := db.Close(false); err != nil {
		t.Fatal(err)
	}
	return fs, fs.PathBase(desc.ManifestFilename), before, fileSize(t, fs, desc.ManifestFilename)
}

// A store opens after a power cut in the middle of a manifest record that spans several blocks.
// Pebble spends much time on each damaged block, so the test takes only a few samples.
func TestTornLongRecord(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	fs, name, before, size := grown(t, strings.Repeat("z", 2*manifestBlock))
	for n := before; n < size; n += manifestBlock * 3 / 4 {
		for how, tear := range map[string]func(b []byte) []byte{
			"nothing follows":      func(b []byte) []byte { return b[:n] },
			"zeros follow":         func(b []byte) []byte { clear(b[n:]); return b },
			"only zeros are there": func(b []byte) []byte { clear(b[before : n+manifestHeader]); return b },
		} {
			if outcome := reopened(t, altered(t, fs, name, tear), 2, 1); outcome != "older" {
				t.Errorf("a record from %d to %d, torn at %d, %s: the store is %s", before, size, n, how, outcome)
			}
		}
	}
}

// If a manifest record is torn, a client's key in it that looks like a manifest record is not taken
// for a later record.
func TestKeyLikeRecord(t *testing.T) {
	payload := []byte{wholeRecord, 'x'}
	key := binary.LittleEndian.AppendUint32(nil, pebbleSum(payload))
	key = append(binary.LittleEndian.AppendUint16(key, 1), payload...)
	fs, name, before, size := grown(t, string(key))
	if outcome := reopened(t, altered(t, fs, name, func(b []byte) []byte { return b[:size-1] }), 2, 1); outcome != "older" {
		t.Errorf("without the last byte the store is %s", outcome)
	}
	for n := before + manifestHeader; n < size; n++ {
		lost := altered(t, fs, name, func(b []byte) []byte { clear(b[before:n]); return b })
		if outcome := reopened(t, lost, 2, 1); outcome != "older" {
			t.Errorf("with zeros from %d to %d of %d the store is %s", before, n, size, outcome)
		}
	}
}

// write replaces one record and makes it durable.
func write(t *testing.T, db *DB, at ident.Index) {
	t.Helper()
	b := db.NewBatch()
	defer b.Close()
	a := Applied{Position: ident.Position{Index: at, Term: 1}, Revision: ident.Revision(at)}
	if err := errors.Join(b.Set(AppliedKey(), EncodeApplied(a), nil), b.Commit(pebble.NoSync), db.Flush()); err != nil {
		t.Fatal(err)
	}
}

// reopened opens a store whose last position was last, writes to it, and returns what has become of
// it.
func reopened(t *testing.T, fs *vfs.MemFS, last, oldest ident.Index) string {
	t.Helper()
	before := tables(t, fs)
	db, err := Open(fs, "data/store", testIdentity, Options{ManualCompactions: true})
	if err != nil {
		if !errors.As(err, new(*Corruption)) || !strings.Contains(err.Error(), "MANIFEST") {
			t.Errorf("refused with %v", err)
		}
		if after := tables(t, fs); after != before {
			t.Errorf("a store that was refused had %s, and has %s", before, after)
		}
		return "refused"
	}
	defer db.Close(false)
	was, err := db.Applied()
	if err != nil {
		t.Fatal(err)
	}
	if was.Position.Index < oldest {
		t.Errorf("the store went back from %d to %v", last, was.Position)
	}
	write(t, db, 100)
	if is, err := db.Applied(); err != nil || is.Position.Index != 100 {
		t.Errorf("what was written now is hidden by what was there: %v, %v", is.Position, err)
	}
	if was.Position.Index == last {
		return "whole"
	}
	return "older"
}

func tables(t *testing.T, fs vfs.FS) string {
	t.Helper()
	list, err := fs.List("data/store")
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, name := range list {
		if strings.HasSuffix(name, ".sst") {
			found = append(found, name)
		}
	}
	slices.Sort(found)
	return strings.Join(found, " ")
}
