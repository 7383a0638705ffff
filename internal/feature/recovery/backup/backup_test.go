package backup

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/ident"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files anew")

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// minute returns a time n minutes after a fixed hour.
func minute(n int) time.Time { return time.Date(2026, 1, 2, 3, n, 0, 0, time.UTC) }

// chunksOf returns the chunks of a backup that ends at a revision. It has a few records, and some
// chunks cannot be compressed.
func chunksOf(t testing.TB, revision ident.Revision) (chunks [][]byte) {
	t.Helper()
	w, err := snapshot.NewWriter(snapshot.Header{ID: 5, Cluster: 7, Revision: revision, StoreFormat: 1, MachineVersion: 1}, func(chunk []byte) error {
		chunks = append(chunks, bytes.Clone(chunk))
		return nil
	})
	check(t, err)
	for i := range 20 {
		check(t, w.Add(fmt.Appendf(nil, "vkey%d\x00", i), bytes.Repeat([]byte{byte(revision)}, i*10)))
	}
	check(t, w.Finish())
	return chunks
}

// write adds a file in the way of a normal run.
func write(t testing.TB, d *Dir, since, revision ident.Revision) File {
	t.Helper()
	w, err := d.Create(Header{Number: 1, BackupID: uint64(revision) + 100, Since: since, Compacted: revision - 5, Time: minute(int(revision))})
	check(t, err)
	for _, chunk := range chunksOf(t, revision) {
		check(t, w.Write(chunk))
	}
	f, err := w.Finish()
	check(t, errors.Join(err, w.Abort()))
	return f
}

func open(t testing.TB, fs vfs.FS) *Dir {
	t.Helper()
	d, err := Open(fs, "b")
	check(t, err)
	t.Cleanup(func() { _ = d.Close() })
	return d
}

func describe(chains []Chain) string {
	var b strings.Builder
	for _, chain := range chains {
		for _, f := range chain {
			fmt.Fprintf(&b, "%s %d-%d", f.Name, f.Since, f.Revision)
			if f.Problem != nil {
				b.WriteString("!")
			}
			b.WriteString(", ")
		}
		b.WriteString("| ")
	}
	return b.String()
}

// Files of version 1 stay readable.
func TestGolden(t *testing.T) {
	dir := filepath.Join("testdata", "v1")
	if *rewrite {
		check(t, os.RemoveAll(dir))
		d, err := Open(vfs.Default, dir)
		check(t, err)
		write(t, d, 0, 10)
		write(t, d, 10, 20)
		check(t, errors.Join(d.Close(), os.Remove(filepath.Join(dir, lockName))))
	}
	chains, err := List(vfs.Default, dir)
	check(t, err)
	if got := describe(chains); got != "000001-full.backup 0-10, 000002-changes.backup 10-20, | " {
		t.Fatalf("read as %s", got)
	}
	f := chains[0][1]
	if f.Cluster != 7 || f.BackupID != 120 || f.Compacted != 15 || !f.Time.Equal(minute(20)) || f.Previous != chains[0][0].Sum || f.Number != 2 {
		t.Errorf("the second says %+v", f.Header)
	}
	for i := range chains[0] {
		records, size := 0, 0
		check(t, chains[0][i].EachRecord(vfs.Default, dir, func(key, value []byte) error {
			records, size = records+1, size+len(value)
			return nil
		}))
		if records != 20 || size != 1900 {
			t.Errorf("%s has %d records with %d bytes", chains[0][i].Name, records, size)
		}
	}
}

// Any changed byte and any truncation is detected, and the files that depend on the damaged one are
// not used (K2).
func TestDamage(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	write(t, d, 0, 10)
	write(t, d, 10, 20)
	path := "b/000001-full.backup"
	read := func() []byte {
		f, err := fs.Open(path)
		check(t, err)
		defer f.Close()
		b, err := io.ReadAll(f)
		check(t, err)
		return b
	}
	replace := func(b []byte) {
		f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
		check(t, err)
		_, err = f.Write(b)
		check(t, errors.Join(err, f.Close()))
	}
	found := func(what string) {
		t.Helper()
		chains, err := List(fs, "b")
		check(t, err)
		if chains[0][0].Problem == nil {
			err := chains[0][0].EachRecord(fs, "b", nil)
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatalf("%s: %v", what, err)
			}
			if check(t, chains[0].Hash(t.Context(), fs, "b")); !errors.Is(chains[0][0].Problem, ErrDamaged) {
				t.Fatalf("%s: the hash finds %v", what, chains[0][0].Problem)
			}
			return
		}
		if slices.Concat(chains...)[1].Problem == nil {
			t.Fatalf("%s: the file behind it can be used", what)
		}
		if _, err := Latest(chains); err == nil {
			t.Fatalf("%s: there is a latest backup", what)
		}
	}
	whole := read()
	for i := range whole {
		broken := bytes.Clone(whole)
		broken[i] ^= 1 << (i % 8)
		replace(broken)
		found(fmt.Sprintf("a bit flipped in byte %d of %d", i, len(whole)))
	}
	for _, n := range []int{0, 1, 11, headerLen - 1, headerLen, headerLen + footerLen, len(whole) / 2, len(whole) - 33, len(whole) - 1} {
		replace(whole[:n])
		found(fmt.Sprintf("cut at %d", n))
	}
	replace(append(bytes.Clone(whole), 0))
	found("a byte more")
	check(t, fs.Remove(path))
	chains, err := List(fs, "b")
	check(t, err)
	if chains[0][0].Problem != ErrUnlinked {
		t.Errorf("without the first the second says %v", chains[0][0].Problem)
	}
}

// A file of a newer version, and a file that is not a backup, are distinguished from a damaged one.
func TestForeignFiles(t *testing.T) {
	newer := (&Header{Number: 1}).encode()
	newer[len(magic)+3] = encryptedVersion + 1
	if _, err := decodeHeader(newer); !errors.Is(err, ErrNewer) {
		t.Errorf("a newer one: %v", err)
	}
	if _, err := decodeHeader([]byte("something else that is long enough")); !errors.Is(err, ErrNotBackup) {
		t.Errorf("another: %v", err)
	}
}

// A chunk of a newer format is newer if the file is intact. Otherwise the file is damaged.
func TestNewerChunk(t *testing.T) {
	fs := vfs.NewMem()
	f := write(t, open(t, fs), 0, 10)
	newer := func([]byte) error { return snapshot.ErrNewer }
	if err := f.Read(fs, "b", newer); !errors.Is(err, ErrNewer) || errors.Is(err, ErrDamaged) {
		t.Errorf("an intact file: %v", err)
	}
	f.Sum[0]++
	if err := f.Read(fs, "b", newer); errors.Is(err, ErrNewer) || !errors.Is(err, ErrDamaged) {
		t.Errorf("a damaged file: %v", err)
	}
}

// Only one run may write at a time (K3). An interrupted file has a temporary name, and the next run
// deletes it (K1).
func TestRuns(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	if _, err := Open(fs, "b"); !errors.Is(err, ErrInUse) {
		t.Errorf("a second run: %v", err)
	}
	w, err := d.Create(Header{})
	check(t, err)
	chunks := chunksOf(t, 10)
	check(t, errors.Join(w.Write(chunks[0]), w.Write(chunks[1])))
	if _, err := w.Finish(); !errors.Is(err, snapshot.ErrChunk) {
		t.Errorf("a backup without its last chunk is finished: %v", err)
	}
	if chains, err := List(fs, "b"); err != nil || len(chains) != 0 {
		t.Errorf("half a backup is taken for %s, %v", describe(chains), err)
	}
	check(t, d.Close()) // simulates the end of the process
	d = open(t, fs)
	write(t, d, 0, 10)
	if names, _ := fs.List("b"); len(names) != 2 {
		t.Errorf("the directory holds %v", names)
	}
	if _, err := d.Create(Header{Since: 9}); err == nil {
		t.Error("changes after another revision were taken")
	}
	w, err = d.Create(Header{Since: 10})
	check(t, err)
	check(t, errors.Join(w.Write(chunks[0]), w.Abort()))
	if names, _ := fs.List("b"); len(names) != 2 {
		t.Errorf("the directory holds %v", names)
	}
}

// If the disk fills up, no incomplete file counts, and the next run continues after the last
// complete one.
func TestFullDisk(t *testing.T) {
	for n := int32(0); ; n++ {
		mem := vfs.NewMem()
		d := open(t, mem)
		first := write(t, d, 0, 10)
		check(t, d.Close())
		full := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			switch op.Kind {
			case errorfs.OpFileWrite, errorfs.OpFileSync, errorfs.OpCreate, errorfs.OpRename:
				if n--; n < 0 {
					return syscall.ENOSPC
				}
			}
			return nil
		}))
		failing := n
		err := func() (err error) {
			d, err := Open(full, "b")
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, d.Close()) }()
			w, err := d.Create(Header{Since: 10, Time: minute(20)})
			if err != nil {
				return err
			}
			defer w.Abort()
			for _, chunk := range chunksOf(t, 20) {
				if err := w.Write(chunk); err != nil {
					return err
				}
			}
			_, err = w.Finish()
			return err
		}()
		n = failing
		d = open(t, mem)
		last, ok := d.Last()
		if err == nil {
			if last.Revision != 20 || !ok || failing < 5 {
				t.Errorf("after %d operations the last file is %+v", failing, last)
			}
			return
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("operation %d fails: %v", failing, err)
		}
		// The last operation is the sync of the directory. If it fails, the file is complete, but
		// may not survive a power failure.
		if !ok || last.Name != first.Name && last.Revision != 20 {
			t.Fatalf("operation %d fails: the last file is %+v", failing, last)
		}
		check(t, last.EachRecord(mem, "b", nil))
	}
}

// A restore uses exactly the state that was requested, or returns an error.
func TestPick(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	if _, err := Latest(d.Chains()); !errors.Is(err, ErrEmpty) {
		t.Errorf("in an empty directory: %v", err)
	}
	for _, f := range [][2]ident.Revision{{0, 10}, {10, 20}, {20, 30}, {0, 40}, {40, 50}} {
		write(t, d, f[0], f[1])
	}
	want := func(what, files string, chain Chain, err error) {
		t.Helper()
		got := describe([]Chain{chain})
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, files) {
			t.Errorf("%s: %s, want %s", what, got, files)
		}
	}
	one, two, three, four, five := "000001-full.backup 0-10, ", "000002-changes.backup 10-20, ", "000003-changes.backup 20-30, ", "000004-full.backup 0-40, ", "000005-changes.backup 40-50, | "
	chain, err := Latest(d.Chains())
	want("the latest", four+five, chain, err)
	for revision, files := range map[ident.Revision]string{
		5: one + "|", 10: one + "|", 16: one + two + "|", 30: one + two + three + "|", 38: four + "|", 50: four + five,
		4: "the first ends at revision 10, and what was before was compacted", 12: "the nearest are the revisions 10 and 20", 51: "the last ends at revision 50",
	} {
		chain, err := AtRevision(d.Chains(), revision)
		want(fmt.Sprint("revision ", revision), files, chain, err)
	}
	for at, files := range map[int]string{10: one + "|", 39: one + two + three + "|", 45: four + "|", 59: four + five, 9: "the first was taken at"} {
		chain, err := AtTime(d.Chains(), minute(at))
		want(fmt.Sprint("minute ", at), files, chain, err)
	}

	// A missing file ends its chain. Latest does not silently return an older state instead.
	check(t, fs.Remove("b/000004-full.backup"))
	chains, err := List(fs, "b")
	check(t, err)
	_, err = Latest(chains)
	want("without the last full file", "the latest backup needs 000005-changes.backup, and the file that it continues is missing", nil, err)
	want("without the last full file", "--at=2026-01-02T03:30:00Z restores", nil, err)
	chain, err = AtTime(chains, minute(59))
	want("a time that needs the missing file", "is missing or was replaced; --at=2026-01-02T03:30:00Z restores", chain, err)
	chain, err = AtTime(chains, minute(45))
	want("the time of the missing file", "the backup with the number 4 is missing; --at=2026-01-02T03:30:00Z restores", chain, err)
	chain, err = AtTime(chains, minute(30))
	want("what can be had", one+two+three, chain, err)
}

// Keep deletes whole chains, the last file first (K4). Chains that cannot be restored do not count
// as kept, and one without a header stays.
func TestKeep(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	for _, f := range [][2]ident.Revision{{0, 10}, {10, 20}, {0, 30}, {0, 40}, {40, 50}} {
		write(t, d, f[0], f[1])
	}
	if removed, _, err := d.Prune(t.Context(), 3, noneForeign); len(removed) != 0 || err != nil {
		t.Errorf("removed %v, %v", removed, err)
	}
	f, err := fs.Create("b/000003-full.backup", vfs.WriteCategoryUnspecified)
	check(t, errors.Join(err, f.Close()))
	check(t, d.Close())
	d = open(t, fs)
	if removed, _, err := d.Prune(t.Context(), 2, noneForeign); len(removed) != 0 || err != nil {
		t.Errorf("removed %v, %v", removed, err)
	}
	removed, _, err := d.Prune(t.Context(), 1, noneForeign)
	if fmt.Sprint(removed) != "[000002-changes.backup 000001-full.backup]" || err != nil {
		t.Errorf("removed %v, %v", removed, err)
	}
	if got := describe(d.Chains()); got != "000003-full.backup 0-0!, | 000004-full.backup 0-40, 000005-changes.backup 40-50, | " {
		t.Errorf("left %s", got)
	}
	if next := write(t, d, 50, 60); next.Name != "000006-changes.backup" {
		t.Errorf("the next is %s", next.Name)
	}
}

// No content of a file makes the reader panic or use more memory than the size of the file.
func FuzzRead(f *testing.F) {
	fs := vfs.NewMem()
	d := open(f, fs)
	made := write(f, d, 0, 10)
	file, err := fs.Open("b/" + made.Name)
	check(f, err)
	whole, err := io.ReadAll(file)
	check(f, err)
	f.Add(whole)
	f.Add(whole[:headerLen])
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < headerLen+footerLen {
			return
		}
		header, err := decodeHeader(b)
		if err != nil {
			return
		}
		one := File{Name: "x", Header: header, Size: int64(len(b))}
		var r snapshot.Reader
		_ = one.readChunks(bytes.NewReader(b), func(chunk []byte) error { return r.Read(chunk, nil) })
	})
}

func noneForeign(Chain) bool { return false }
