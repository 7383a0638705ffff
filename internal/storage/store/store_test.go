package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

var testIdentity = ident.Identity{Cluster: 0xc1, Member: 0x3e, Incarnation: 0x1ca}

// testOpen opens a store and closes it at the end of the test.
func testOpen(t testing.TB, fs vfs.FS, o Options) *DB {
	t.Helper()
	db, err := Open(keyed(fs), "data/store", testIdentity, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close(false) })
	return db
}

// apply commits what an entry would: the applied record and one other record.
func apply(db *DB, index uint64) error {
	b := db.NewBatch()
	defer b.Close()
	b.Set(AppendKey(nil, FamilyLease, fmt.Sprint(index)), fmt.Append(nil, "value ", index), nil)
	if testBlobs {
		db.UseBlobs()
		b.Set(versionKey("large", index), make([]byte, LargeValueBytes), nil)
	}
	b.Set(AppliedKey(), EncodeApplied(Applied{Position: ident.Position{Index: ident.Index(index), Term: 2}, Revision: ident.Revision(index)}), nil)
	return b.Commit(pebble.NoSync)
}

// A new store survives a power cut right after Create, also in a directory whose parents Create has
// made (store.S2).
func TestCreateIsDurable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	key := AppendKey(nil, FamilyMember, "1")
	first := Applied{Position: ident.Position{Index: 1, Term: 1}, Revision: 1, MachineVersion: 1}
	err := Create(fs, "data/store", testIdentity, func(set func(key, value []byte)) error {
		set(key, []byte("one"))
		set(AppliedKey(), EncodeApplied(first))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	if a, err := db.Applied(); err != nil || a != first {
		t.Errorf("applied is %+v, %v", a, err)
	}
	if p, err := db.Durable(); err != nil || p != first.Position {
		t.Errorf("durable is %v, %v", p, err)
	}
	if value, closer, err := db.Get(key); err != nil || string(value) != "one" {
		t.Errorf("what genesis set is %q, %v", value, err)
	} else {
		closer.Close()
	}
	if err := Create(fs, "data/store", testIdentity, nil); err == nil {
		t.Error("a store was made over another")
	}
}

// A power cut at any moment of Create leaves a complete store, or a directory that Open refuses as
// unfinished or absent.
func TestCreateInterrupted(t *testing.T) {
	cut := 0
	for n := 1; ; n++ {
		fs := vfs.NewCrashableMem()
		counted := &stopFS{FS: fs, left: n}
		err := Create(keyed(counted), "data/store", testIdentity, nil)
		clone := counted.clone
		if clone == nil {
			clone = fs.CrashClone(vfs.CrashCloneCfg{})
		}
		db, openErr := Open(keyed(clone), "data/store", testIdentity, Options{})
		switch {
		case openErr == nil:
			if p, err := db.Durable(); err != nil || p != (ident.Position{}) {
				t.Errorf("cut %d: durable is %v, %v", n, p, err)
			}
			db.Close(false)
		case errors.Is(openErr, ErrAbsent), errors.Is(openErr, ErrUnfinished):
			cut++
		default:
			t.Errorf("cut %d: %v", n, openErr)
		}
		if counted.clone == nil {
			if err != nil || openErr != nil {
				t.Fatalf("uncut: %v, %v", err, openErr)
			}
			break
		}
	}
	if cut < 3 {
		t.Errorf("only %d cuts left something unfinished", cut)
	}
}

// The durable position is that of the last flush, before a power cut and after it (I3 in
// ARCHITECTURE.md).
func TestDurable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, fs, Options{})
	for index := uint64(1); index <= 20; index++ {
		if err := apply(db, index); err != nil {
			t.Fatal(err)
		}
		if index%7 == 0 {
			if err := db.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		durable, err := db.Durable()
		if err != nil || uint64(durable.Index) != index/7*7 {
			t.Fatalf("entry %d: durable is %v, %v", index, durable, err)
		}
		if a, err := db.Applied(); err != nil || uint64(a.Position.Index) != index {
			t.Fatalf("entry %d: applied is %v, %v", index, a.Position, err)
		}
		after := testOpen(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
		if a, err := after.Applied(); err != nil || a.Position != durable {
			t.Fatalf("entry %d: a power cut leaves %v, %v; durable was %v", index, a.Position, err, durable)
		}
	}
}

// A power cut leaves complete batches (store.S3). The test cuts the power before each sync of a
// store that is filled, flushed and compacted, and keeps none, some or all of the unsynced data.
func TestPowerCuts(t *testing.T) {
	opened := 0
	for n := 1; ; n++ {
		cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: n % 3 * 50, RNG: rand.New(rand.NewPCG(9, uint64(n)))}
		fs := &stopFS{FS: vfs.NewCrashableMem(), left: n, cfg: cfg}
		h := buildHistory(t, fs, 3)
		if fs.clone == nil {
			break
		}
		db, err := Open(keyed(fs.clone), "data/store", testIdentity, Options{})
		if errors.Is(err, ErrAbsent) || errors.Is(err, ErrUnfinished) {
			continue // Create had not finished
		}
		if err != nil {
			t.Fatalf("before sync %d: %v", n, err)
		}
		opened++
		if a, err := db.Applied(); err != nil || contents(t, db) != h[a.Position.Index] {
			t.Errorf("before sync %d: the store stands at %v and does not hold what it did there: %v", n, a.Position, err)
		}
		if err := db.Close(false); err != nil {
			t.Error(err)
		}
	}
	if opened < 10 {
		t.Errorf("only %d cuts left a whole store", opened)
	}
}

// A store with manual compactions can be opened and stopped more often than level 0 usually accepts
// flushes. Otherwise a write would wait for ever.
func TestManyStarts(t *testing.T) {
	fs := vfs.NewMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	for start := range uint64(l0StopWrites + 5) {
		db, err := Open(fs, "data/store", testIdentity, Options{ManualCompactions: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(apply(db, start+1), db.Close(true)); err != nil {
			t.Fatal(err)
		}
	}
}

// Each reason not to open a store has its own error, and a refusal changes nothing on disk
// (store.S5).
func TestRefusals(t *testing.T) {
	fs := vfs.NewMem()
	refused := func(what string, expected error, dir string, id ident.Identity) {
		t.Helper()
		_, err := Open(fs, dir, id, Options{})
		if !errors.Is(err, expected) {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("no directory", ErrAbsent, "nothing", testIdentity)
	fs.MkdirAll("empty", 0o755)
	refused("an empty directory", ErrAbsent, "empty", testIdentity)
	if list, _ := fs.List("nothing"); list != nil {
		t.Error("the refused directory was made")
	}

	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	other := testIdentity
	other.Incarnation++
	refused("another incarnation", ErrIdentity, "data/store", other)
	db := testOpen(t, fs, Options{})
	refused("a store in use", ErrLocked, "data/store", testIdentity)
	db.Close(false)

	if err := Create(fs, "newer", testIdentity, func(set func(key, value []byte)) error {
		set(AppliedKey(), []byte{appliedVersion + 1, 1, 2, 3})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	refused("a newer applied record", ErrNewer, "newer", testIdentity)
	db = testOpen(t, fs, Options{})
	if err := db.Set(identityKey, encodeIdentity(FormatVersion+1, testIdentity), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(true); err != nil {
		t.Fatal(err)
	}
	refused("a newer format", ErrNewer, "data/store", testIdentity)

	p := pebbleOptions(fs, Options{}, newMonitor(nil))
	raw, err := pebble.Open("unfinished", p)
	if err != nil {
		t.Fatal(err)
	}
	raw.Close()
	refused("a store without an identity", ErrUnfinished, "unfinished", testIdentity)

	list, _ := fs.List("unfinished")
	for _, name := range list {
		if strings.HasPrefix(name, "marker.format-version") {
			number := fmt.Sprintf("%03d", FormatMajorVersion+1)
			if err := fs.Rename("unfinished/"+name, "unfinished/"+name[:len(name)-3]+number); err != nil {
				t.Fatal(err)
			}
		}
	}
	refused("newer tables", ErrNewer, "unfinished", testIdentity)
}

// A store that is opened for reading shows what was flushed, and refuses writes.
func TestOpenReadOnly(t *testing.T) {
	fs := vfs.NewMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, fs, Options{})
	for index := range uint64(5) {
		if err := apply(db, index+1); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Flush(); err != nil {
		t.Fatal(err)
	}
	if db.Usage() == 0 {
		t.Error("the store takes no space")
	}
	if err := db.Close(false); err != nil {
		t.Fatal(err)
	}
	c, err := OpenReadOnly(fs, "data/store", Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(false)
	if a, err := c.Applied(); err != nil || a.Position.Index != 5 || c.Identity != testIdentity {
		t.Errorf("the store stands at %v, %v", a.Position, err)
	}
	if err := apply(c, 6); err == nil {
		t.Error("a store that was opened for reading was written")
	}
}

// The decoder of the applied record accepts any bytes without a panic, and reads back what was
// written.
func FuzzApplied(f *testing.F) {
	f.Add(EncodeApplied(Applied{Revision: 1}))
	f.Add(EncodeApplied(Applied{Position: ident.Position{Index: 1 << 60, Term: 3}, LiveKeys: -1}))
	f.Add([]byte{})
	f.Add([]byte{2})
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := DecodeApplied(b)
		if err == nil && string(EncodeApplied(a)) != string(b) {
			t.Fatalf("%x is read as %+v", b, a)
		}
	})
}

// The decoder of the identity record accepts any bytes without a panic, and reads back what was
// written.
func FuzzIdentity(f *testing.F) {
	f.Add(encodeIdentity(FormatVersion, testIdentity))
	f.Add(encodeIdentity(FormatVersion+1, testIdentity))
	f.Add([]byte("HFST"))
	f.Fuzz(func(t *testing.T, b []byte) {
		id, err := decodeIdentity(b)
		if err == nil && string(encodeIdentity(FormatVersion, id)) != string(b) {
			t.Fatalf("%x is read as %v", b, id)
		}
	})
}

// Pebble runs one compaction at a time while Options.SerialCompactions returns true, and otherwise up to
// two.
func TestUnhurried(t *testing.T) {
	hurry := false
	o := Options{SerialCompactions: func() bool { return !hurry }}
	if _, most := o.merges(); most != 1 {
		t.Errorf("%d merges at a time without a hurry", most)
	}
	hurry = true
	if _, most := o.merges(); most != 2 {
		t.Errorf("%d merges at a time in a hurry", most)
	}
}

// The small memtables with which a store begins are no sign of a stall, and neither is the lack of a first flush.
func TestNewStoreIsNotLate(t *testing.T) {
	fs, id := vfs.NewMem(), ident.Identity{Cluster: 1, Member: 1, Incarnation: 1}
	mustAll(t, Create(fs, "store", id, nil))
	db, err := Open(fs, "store", id, Options{})
	mustAll(t, err)
	for db.Metrics().MemTable.Count < manyMemtables {
		mustAll(t, db.Set(removalMark, make([]byte, 64<<10), pebble.NoSync))
	}
	if debt := db.Debt(); debt.NearStall() {
		t.Errorf("%+v is near a stall", debt)
	}
	mustAll(t, db.Close(false))
}

// Late flushes and late compactions each make the debt urgent. Obsolete tables do not, because no
// write waits for their removal.
func TestLate(t *testing.T) {
	for _, c := range []struct {
		Debt
		late bool
	}{
		{Debt{Memtables: 3, Sublevels: l0StopWrites / 2, Obsolete: 1 << 40}, false},
		{Debt{Memtables: 4}, true},
		{Debt{Sublevels: l0StopWrites - 1}, true},
	} {
		if c.NearStall() != c.late {
			t.Errorf("%+v: late is %v", c.Debt, c.NearStall())
		}
	}
}

// With Options.InlineVersions no table has value blocks, which a merge would hold in memory.
func TestInlineVersions(t *testing.T) {
	for _, inline := range []bool{false, true} {
		fs := vfs.NewMem()
		if err := Create(fs, "data/store", testIdentity, nil); err != nil {
			t.Fatal(err)
		}
		db := testOpen(t, fs, Options{InlineVersions: inline})
		b := db.NewBatch()
		for version := range byte(10) {
			b.Set([]byte{'v', 'k', 0, 0, 0, 0, 0, 0, 0, 0, version, 9}, make([]byte, 100_000), nil)
		}
		if err := errors.Join(b.Commit(pebble.NoSync), b.Close(), db.Flush()); err != nil {
			t.Fatal(err)
		}
		levels, err := db.SSTables(pebble.WithProperties())
		if err != nil {
			t.Fatal(err)
		}
		var blocks uint64
		for _, table := range slices.Concat(levels...) {
			blocks += table.Properties.NumValueBlocks
		}
		if (blocks == 0) != inline {
			t.Errorf("with InlineVersions %v the tables have %d value blocks", inline, blocks)
		}
	}
}
