package machine

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

const manyKeys = 4000

// bigEntries returns entries that fill a store and empty it again with commands that do not fit
// into one batch. Such a command comes alone, between other commands of an entry, and inside nested
// transactions whose compares would have another result after the deletion.
func bigEntries(r *harness, noted bool) (entries [][]byte) {
	if noted {
		entries = startChangelog(r)
	}
	fill := func(mark string) {
		for at := 0; at < manyKeys; {
			var list []any
			for range 500 {
				list = append(list, put(fmt.Sprintf("k%05d", at), mark))
				at++
			}
			entries = append(entries, r.pack(list...))
		}
	}
	all := &command.DeleteRange{Interval: span("k", "l")}
	exists := command.Compare{Interval: span("k00001", ""), Target: command.CompareVersion, Result: command.Greater}
	first := &command.Range{Interval: span("a", "z"), Limit: 2}
	fill("first")
	entries = append(entries, r.pack(all))
	fill("second")
	entries = append(entries, r.pack(put("before", "1"), put("k00007", "2"), &command.Txn{
		Compares: []command.Compare{exists},
		Success: []command.Op{
			{Put: put("inside", "1")}, {Range: first},
			{Txn: &command.Txn{Compares: []command.Compare{exists}, Success: []command.Op{{Delete: all}, {Put: put("taken", "1")}}}},
			{Txn: &command.Txn{Compares: []command.Compare{exists}, Success: []command.Op{{Delete: all}, {Put: put("j", "1")}}, Failure: []command.Op{{Put: put("never", "1")}}}},
			{Range: first},
		},
		Failure: []command.Op{{Put: put("wrong", "1")}},
	}, put("after", "1")))
	fill("third")
	entries = append(entries, r.pack(&command.Compaction{Revision: 5000}, all, put("k00001", "again"), all))
	fill("fourth")
	// Keys are put and deleted in one revision, so the deletion covers writes of its own
	// transaction.
	entries = append(entries, r.pack(&command.Txn{Success: []command.Op{
		{Txn: &command.Txn{Success: []command.Op{{Put: put("k00003", "x")}, {Put: put("k0zzz", "x")}}}},
		{Txn: &command.Txn{Success: []command.Op{{Delete: all}}}},
	}}))
	return append(entries, r.pack(put("last", "1")))
}

// A power cut during a command that is too large for one batch leaves the command either complete
// or undone, and it takes effect exactly once (I2). The test cuts the power after every
// third spill, with the spilled data on disk or not.
func TestSpillCrash(t *testing.T) { testSpillCrash(t, true, sampled(3, 1)) }

// The same holds after every spill, and when the machine makes no changelog records.
func TestSpillCrashIntegration(t *testing.T) { testSpillCrash(t, false, 1) }

func testSpillCrash(t *testing.T, noted bool, each int) {
	if testing.Short() {
		t.Skip("a long test")
	}
	// The expected states come from a machine that never spills.
	plain := createHarness(t, vfs.NewMem(), mvcc.Options{}, Options{})
	entries := bigEntries(plain, noted)
	var want []string
	for _, data := range entries {
		plain.apply(data)
		want = append(want, plain.dump())
	}
	commands := plain.sequence
	plain.close(false)
	crashAtSpills(t, entries, want, commands, each)
}

// crashAtSpills applies entries with so many commands, and cuts the power after each spill or, to
// save time, after each so many. want is the state after each entry.
func crashAtSpills(t *testing.T, entries [][]byte, want []string, commands uint64, each int) {
	mo := mvcc.Options{SpillBytes: 24 << 10, PendingRows: 700, EventBytes: 64 << 10}
	fs := vfs.NewCrashableMem()
	var r *harness
	type moment struct {
		fs *vfs.MemFS
		at int
	}
	var moments []moment
	at, spills := 0, 0
	r = createHarness(t, fs, mo, Options{Spilled: func() {
		spills++
		if spills%2 == 0 {
			if err := r.db.Flush(); err != nil {
				t.Error(err)
			}
		}
		if spills%each == 0 {
			moments = append(moments, moment{fs.CrashClone(vfs.CrashCloneCfg{}), at})
		}
	}})
	replies := 0
	for i, data := range entries {
		at = i
		got, _ := r.apply(data)
		replies += len(got)
		if d := r.dump(); d != want[i] {
			t.Fatalf("entry %d with spills gives\n%s\nwithout\n%s", i, d, want[i])
		}
	}
	r.close(true)
	if reopened := openHarness(t, fs, mo, Options{}); reopened.cursor != nil || reopened.dump() != want[len(want)-1] {
		t.Fatalf("after a clean stop the cursor is %+v", reopened.cursor)
	} else {
		reopened.close(false)
	}
	if uint64(replies) != commands || spills < 20 {
		t.Fatalf("%d replies, %d commands, %d spills", replies, commands, spills)
	}

	taken, canceled := 0, 0
	for n, m := range moments {
		// A short command has too few changes for the later points, and an unflushed spill has none.
		if canceled == 0 && cancelOpen(t, m.fs, mo, 1) {
			canceled++
		}
		if n%3 == 0 && cancelOpen(t, m.fs, mo, 1+n*manyKeys/len(moments)) {
			canceled++
		}
		// In the second life, the member crashes once more at the next spill.
		for life, clone := 0, m.fs; ; life++ {
			var again *vfs.MemFS
			var second *harness
			second = openHarness(t, clone, mo, Options{Spilled: func() {
				if again == nil && life == 0 {
					if err := second.db.Flush(); err != nil {
						t.Error(err)
					}
					again = clone.CrashClone(vfs.CrashCloneCfg{})
				}
			}})
			from := int(second.Applied().Index) - 1
			if from > m.at+life {
				t.Fatalf("moment %d: the store stands at entry %d in the middle of entry %d", n, from, m.at)
			}
			if second.cursor != nil {
				taken++
			}
			for i := from; i <= min(m.at+1, len(entries)-1); i++ {
				second.apply(entries[i])
				if i >= m.at {
					if d := second.dump(); d != want[i] {
						t.Fatalf("moment %d, life %d: entry %d gives\n%s\nwant\n%s", n, life, i, d, want[i])
					}
				}
			}
			second.close(false)
			if again == nil {
				break
			}
			clone = again
		}
	}
	if taken < 10 {
		t.Errorf("only %d of %d lives began at a cursor", taken, len(moments))
	}
	if canceled == 0 {
		t.Error("no start was canceled while it took changes back")
	}
}

// cancelOpen opens the machine of a store, and cancels that at the nth change that is taken back. It reports whether
// there were so many.
func cancelOpen(t *testing.T, fs vfs.FS, mo mvcc.Options, n int) bool {
	db, err := store.Open(keyed(fs), "store", testIdentity, store.Options{BlockCacheBytes: 4 << 20, MemTableBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	kv, err := mvcc.Open(db, mo)
	if err != nil {
		t.Fatal(err)
	}
	m, err := Open(db, kv, Options{Undoing: func() error {
		if n--; n <= 0 {
			return context.Canceled
		}
		return nil
	}})
	switch {
	case n > 0 && err == nil:
		err = m.Close()
	case n == 0 && errors.Is(err, context.Canceled):
		err = nil
	default:
		t.Fatalf("Open returns %v, with %d changes left until it is canceled", err, n)
	}
	if err := errors.Join(err, db.Close(true)); err != nil {
		t.Fatal(err)
	}
	return n == 0
}

// A cursor that does not match the log stops the member.
func TestCursorMisfit(t *testing.T) {
	fs := vfs.NewCrashableMem()
	mo := mvcc.Options{SpillBytes: 24 << 10}
	var clone *vfs.MemFS
	var r *harness
	r = createHarness(t, fs, mo, Options{Spilled: func() {
		if clone == nil {
			if err := r.db.Flush(); err != nil {
				t.Error(err)
			}
			clone = fs.CrashClone(vfs.CrashCloneCfg{})
		}
	}})
	entries := bigEntries(r, false)
	for _, data := range entries[:9] {
		r.apply(data)
	}
	r.close(false)
	for name, data := range map[string][]byte{"an empty entry": nil, "no command": r.pack(), "another entry": nil} {
		second := openHarness(t, clone.CrashClone(vfs.CrashCloneCfg{}), mo, Options{})
		e := Entry{second.next(), data}
		if name == "another entry" {
			e.Position.Term++
			e.Data = entries[8]
		}
		if err := second.Begin(testLocal).Apply(e); !errors.Is(err, ErrCursor) {
			t.Errorf("%s where a command was interrupted: %v", name, err)
		}
		second.close(false)
	}
	if _, err := decodeCursor([]byte{1, 2, 3}); !errors.Is(err, ErrCursor) {
		t.Errorf("a broken cursor: %v", err)
	}
}
