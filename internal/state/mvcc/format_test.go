package mvcc

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/state/command"
	"holdfast/internal/storage/dictionary"
	"holdfast/internal/storage/store"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files anew; a difference is a new format and needs a new version")

// The encoding of the 'v' and 'h' records and of the cursor of local deleting never changes from
// what is in testdata.
func TestGoldenRecords(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{StepChanges: 2})
	w.do(func(wr *Writer) {
		wr.Put([]byte("plain"), []byte("value"), 0)
		wr.Put([]byte("leased\x00\x09"), []byte{}, -7)
	})
	w.put("plain", strings.Repeat("x", 200))
	w.do(func(wr *Writer) {
		wr.Put([]byte("both"), []byte("put, then deleted"), 1)
		wr.DeleteRange(command.NewInterval([]byte("both"), []byte("c")), DeleteOptions{})
		wr.DeleteRange(command.NewInterval([]byte("plain"), nil), DeleteOptions{})
		wr.Put([]byte("plain"), []byte("deleted, then put"), 0)
	})
	w.do(func(wr *Writer) { wr.DeleteRange(everything, DeleteOptions{}) })
	w.compact(2)
	if _, err := w.s.CompactStep(nil); err != nil {
		t.Fatal(err)
	}
	golden(t, "records.txt", w.records(func(key []byte) bool { return key[0] != store.FamilyMeta || bytes.Equal(key, progressKey) }))
}

// So does that of the order of changes, which machine version 2 added.
func TestGoldenOrder(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	importer := NewImporter(w.db, 0, new(errgroup.Group))
	if err := importer.Add(Change{Revision: 7, Sub: 3, Key: []byte("imported"), Row: NewRow([]byte("imported"), nil, 7, 7, 1, 0)}); err != nil {
		t.Fatal(err)
	}
	importer.AddRevisionBump(1000, 5)
	counts, err := importer.Finish(t.Context(), nil)
	if err := errors.Join(err, importer.Close()); err != nil {
		t.Fatal(err)
	}
	w.applied.Revision, w.applied.LiveKeys, w.applied.LiveBytes, w.applied.Versions = 1000, counts.LiveKeys, counts.LiveBytes, counts.Versions
	if err := w.db.Set(store.AppliedKey(), store.EncodeApplied(w.applied), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	w.close(true)
	w.open()
	w.put("without", "order")
	w.do(func(wr *Writer) {
		wr.KeepOrder()
		wr.Put([]byte("first"), nil, 0)
		wr.Put([]byte("second"), nil, 0)
	})
	golden(t, "order.txt", w.records(func(key []byte) bool {
		return key[0] == store.FamilyOrder || bytes.Equal(key, unorderedKey) || bytes.Equal(key, bumpsKey)
	}))
}

// A packed row of an earlier release can always be read. How small a new one gets may change.
func TestGoldenPackedRow(t *testing.T) {
	path := filepath.Join("testdata", "packed-v1.hex")
	if *rewrite {
		w := newTwins(t, Options{})
		for range 30 {
			w.change()
		}
		it, err := openVersions(w.worlds[1].db, allKeys)
		if err != nil {
			t.Fatal(err)
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			stored, err := it.ValueAndErr()
			if err != nil || !isPacked(stored) {
				continue
			}
			plain, err := unpackedCopy(stored)
			if err != nil {
				t.Fatal(err)
			}
			id := binary.BigEndian.Uint64(stored[1:])
			lines := fmt.Sprintf("%x\n%x\n%x\n", dictionary.Find(id).Record(), stored, plain)
			if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var parts [3][]byte
	for i, line := range strings.Split(strings.TrimSpace(string(b)), "\n") {
		if parts[i], err = hex.DecodeString(line); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := dictionary.Add(binary.BigEndian.Uint64(parts[1][1:]), parts[0]); err != nil {
		t.Fatal(err)
	}
	plain, err := appendUnpacked(nil, parts[1])
	if err != nil || !bytes.Equal(plain, parts[2]) {
		t.Fatalf("the row is read as %q (%v), want %q", plain, err, parts[2])
	}
	if row, err := DecodeRow(plain); err != nil || !bytes.HasPrefix(row.Key(), []byte("/registry/pods/")) {
		t.Errorf("the row is of %q (%v)", row.Key(), err)
	}
}

// records prints the records of the store whose keys are wanted.
func (w *harness) records(wanted func(key []byte) bool) string {
	w.t.Helper()
	var out strings.Builder
	it, err := w.db.NewIter(nil)
	if err != nil {
		w.t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		key, value := it.Key(), it.Value()
		if !wanted(key) {
			continue
		}
		fmt.Fprintf(&out, "%x\n    %x\n", key, value)
		if d := describers[key[0]]; d != nil {
			fmt.Fprintf(&out, "    %s\n", d(key, value))
		}
	}
	return out.String()
}

func golden(t *testing.T, name, have string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *rewrite {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(have), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if have != string(want) {
		t.Errorf("%s:\nhave\n%swant\n%s", path, have, want)
	}
}

// Any protobuf decoder reads a row as a KeyValue, and so it does each part of the row that an
// answer may contain.
func TestRowIsKeyValue(t *testing.T) {
	for _, want := range []*mvccpb.KeyValue{
		{Key: []byte("k"), CreateRevision: 1, ModRevision: 1, Version: 1},
		{Key: []byte("k"), CreateRevision: 2, ModRevision: 1 << 40, Version: 77, Lease: -1, Value: make([]byte, 300)},
		{Key: make([]byte, 200), CreateRevision: 2, ModRevision: 3, Version: 2, Value: []byte{0}},
	} {
		buffer := make([]byte, 0, rowSize(want.Key, want.Value))
		got, row := appendRow(buffer, want.Key, want.Value, kindRevision(want.CreateRevision), kindRevision(want.ModRevision), want.Version, kindLease(want.Lease))
		if &got[0] != &buffer[:1][0] {
			t.Error("rowSize is too small")
		}
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(row.Encoded, &kv); err != nil || !proto.Equal(&kv, want) {
			t.Errorf("%v, %v, want %v", &kv, err, want)
		}
		back, err := DecodeRow(row.Encoded)
		if err != nil || fmt.Sprint(back) != fmt.Sprint(row) || !bytes.Equal(back.Key(), want.Key) || !bytes.Equal(back.Value(), want.Value) {
			t.Errorf("decoded %+v, %v, want %+v", back, err, row)
		}
		head := proto.Clone(want).(*mvccpb.KeyValue)
		head.Value = nil
		kv.Reset()
		if err := proto.Unmarshal(row.project(formNoValue), &kv); err != nil || !proto.Equal(&kv, head) {
			t.Errorf("head %v, %v", &kv, err)
		}
		if len(row.Encoded) <= tombstoneLen {
			t.Error("a row is as short as a tombstone")
		}
	}
}

// A flipped bit in the cursor of local deleting is detected.
func TestProgressRecord(t *testing.T) {
	p := compactProgress{historyPos{5, 6}, historyPos{3, 0}, 4, 99}
	b := appendProgress(nil, p)
	if back, err := decodeProgress(b); err != nil || back != p {
		t.Fatalf("%+v, %v", back, err)
	}
	for i := range len(b) * 8 {
		c := bytes.Clone(b)
		c[i/8] ^= 1 << (i % 8)
		var corruption *store.Corruption
		if _, err := decodeProgress(c); !errors.As(err, &corruption) && !errors.Is(err, store.ErrNewer) {
			t.Fatalf("bit %d: %v", i, err)
		}
	}
}

// For any input, DecodeRow does not panic and accepts only what appendRow writes.
func FuzzDecodeRow(f *testing.F) {
	_, row := appendRow(nil, []byte("key"), []byte("value"), 3, 5, 2, 9)
	f.Add(row.Encoded)
	_, row = appendRow(nil, make([]byte, 300), nil, 1, 1, 1, -1)
	f.Add(row.Encoded)
	f.Add([]byte{tagKey, 0})
	f.Add([]byte{tagKey, 1, 'k', tagCreate, 0x81, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRow(b)
		if err != nil {
			return
		}
		again, same := appendRow(nil, r.Key(), r.Value(), r.Create, r.Mod, r.Version, r.Lease)
		if !bytes.Equal(again, b) || fmt.Sprint(same) != fmt.Sprint(r) {
			t.Fatalf("%x is read as %+v and written as %x", b, r, again)
		}
	})
}

// For any input, decodeChange does not panic and accepts only what appendChange writes.
func FuzzDecodeChange(f *testing.F) {
	f.Add(appendChange(nil, change{previous: 3, key: []byte("k")}))
	f.Add(appendChange(nil, change{deleted: true, superseded: true, key: []byte("k")}))
	f.Add(appendChange(nil, change{superseded: true, key: []byte("k"), row: []byte("row")}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, ok := decodeChange(b); ok && !bytes.Equal(appendChange(nil, c), b) {
			t.Fatalf("%x is read as %+v", b, c)
		}
		describeHistory(b, b)
		describeVersion(b, b)
	})
}

// The bounds of an interval contain exactly the versions of its keys in the order of the store's
// comparer, for adversarial keys too.
func FuzzBounds(f *testing.F) {
	for _, k := range testKeys {
		f.Add([]byte(k), []byte("k05"), []byte("a\x00"))
	}
	f.Fuzz(func(t *testing.T, key, start, end []byte) {
		if len(key) == 0 {
			return
		}
		iv := command.NewInterval(start, end)
		if iv.Empty() {
			return
		}
		lower, upper := bounds(iv)
		for _, rev := range []int64{1, 1 << 40, int64(latest)} {
			k := appendVersionKey(nil, key, kindRevision(rev))
			inside := store.Compare(lower, k) <= 0 && store.Compare(k, upper) < 0
			if inside != iv.Contains(key) {
				t.Fatalf("%q in %+v: %v by the bounds", key, iv, inside)
			}
			if prefix, back, ok := splitVersionKey(k); !ok || int64(back) != rev || !bytes.Equal(UserKey(prefix), key) || store.ValidateKey(k) != nil {
				t.Fatalf("%q at %d comes back as %q at %d", key, rev, prefix, back)
			}
		}
	})
}
