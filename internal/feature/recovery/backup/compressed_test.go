package backup

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"holdfast/internal/lib/decompress"
)

// pack replaces a file in the directory b with its compressed form.
func pack(t *testing.T, fs vfs.FS, name, ending string, with func(io.Writer) io.WriteCloser) {
	t.Helper()
	f, err := fs.Open("b/" + name)
	check(t, err)
	whole, err := io.ReadAll(f)
	check(t, errors.Join(err, f.Close()))
	var b bytes.Buffer
	w := with(&b)
	_, err = w.Write(whole)
	check(t, errors.Join(err, w.Close(), fs.Remove("b/"+name)))
	put(t, fs, name+ending, b.Bytes())
}

func put(t *testing.T, fs vfs.FS, name string, content []byte) {
	t.Helper()
	f, err := fs.Create("b/"+name, vfs.WriteCategoryUnspecified)
	check(t, err)
	_, err = f.Write(content)
	check(t, errors.Join(err, f.Close()))
}

func gzipWriter(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) }

func zstdWriter(w io.Writer) io.WriteCloser {
	encoder, err := zstd.NewWriter(w)
	if err != nil {
		panic(err)
	}
	return encoder
}

func list(t *testing.T, fs vfs.FS) []Chain {
	t.Helper()
	chains, err := List(fs, "b")
	check(t, err)
	return chains
}

// Compressed files are read and continued like the others. Keep does not delete them.
func TestPacked(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	write(t, d, 0, 10)
	write(t, d, 10, 20)
	write(t, d, 20, 30)
	write(t, d, 30, 40)
	before := d.Chains()[0]
	check(t, d.Close())
	pack(t, fs, "000001-full.backup", ".gz", gzipWriter)
	pack(t, fs, "000002-changes.backup", ".zst", zstdWriter)
	pack(t, fs, "000004-changes.backup", "", gzipWriter) // a compressed file without the usual ending
	chains := list(t, fs)
	if got := describe(chains); got != "000001-full.backup.gz 0-10, 000002-changes.backup.zst 10-20, 000003-changes.backup 20-30, 000004-changes.backup 30-40, | " {
		t.Fatalf("read as %s", got)
	}
	for i, f := range chains[0] {
		if f.Problem != nil || f.Sum != before[i].Sum || f.Size != before[i].Size {
			t.Errorf("%s: %+v, not %+v", f.Name, f, before[i])
		}
		check(t, f.EachRecord(fs, "b", nil))
	}
	put(t, fs, "000002-changes.backup", []byte("half of what unpacks it")) // an incomplete file, as during decompression
	put(t, fs, "000003-changes.backup.gz", nil)
	d = open(t, fs)
	write(t, d, 40, 50)
	write(t, d, 0, 60)
	write(t, d, 0, 70)
	put(t, fs, "000006-full.backup.zst", nil) // a compressed copy does not protect the original
	check(t, d.Close())
	d = open(t, fs)
	removed, _, err := d.Prune(t.Context(), 1, noneForeign)
	if fmt.Sprint(removed) != "[000006-full.backup]" || err != nil || len(d.Chains()) != 2 || len(d.Chains()[0].Usable()) != 5 {
		t.Errorf("removed %v, %v; left %s", removed, err, describe(d.Chains()))
	}
}

// A truncated compressed file is reported as damaged. An unsupported format is named, and a file
// that decompresses to a huge size is refused.
func TestPackedRefused(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	write(t, d, 0, 10)
	pack(t, fs, "000001-full.backup", ".gz", gzipWriter)
	f, err := fs.Open("b/000001-full.backup.gz")
	check(t, err)
	whole, err := io.ReadAll(f)
	check(t, errors.Join(err, f.Close()))
	for _, length := range []int{5, len(whole) / 2, len(whole) - 9, len(whole) - 1} {
		put(t, fs, "000001-full.backup.gz", whole[:length])
		if problem := list(t, fs)[0][0].Problem; !errors.Is(problem, ErrDamaged) {
			t.Errorf("cut to %d of %d bytes: %v", length, len(whole), problem)
		}
	}
	put(t, fs, "000001-full.backup.gz", []byte("\xfd7zXZ\x00"))
	if _, err := Latest(list(t, fs)); !errors.Is(err, decompress.ErrFormat) {
		t.Errorf("another program's: %v", err)
	}
	// A header, followed by blocks of a zstd frame that each expand to 128 KiB of ones. 40 KB
	// expand to 1.2 GiB.
	head := (&Header{Number: 1}).encode()
	bomb := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, 7 << 3}
	bomb = append(append(bomb, byte(len(head)<<3), byte(len(head)>>5), 0), head...)
	for range 10_000 {
		bomb = append(bomb, 1<<1, 0, 1<<4, 1)
	}
	put(t, fs, "000001-full.backup.gz", bomb)
	if problem := list(t, fs)[0][0].Problem; !errors.Is(problem, decompress.ErrTooLarge) || !strings.Contains(problem.Error(), "unpack it first") {
		t.Errorf("one that unpacks to a huge one: %v", problem)
	}
}

// A run does not unpack superseded backups, except those that Prune counts. So a truncated one replaces no older chain.
func TestSupersededFilesStayPacked(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	write(t, d, 0, 10)
	write(t, d, 0, 20)
	write(t, d, 0, 30)
	check(t, d.Close())
	put(t, fs, "000002-full.backup", append(d.Chains()[1][0].encode(), make([]byte, 1<<20)...)) // without a footer
	pack(t, fs, "000002-full.backup", ".gz", gzipWriter)
	d = open(t, fs)
	d.ReadAll()
	if problem := d.Chains()[1][0].Problem; problem != nil {
		t.Errorf("ReadAll has read the file to its end: %v", problem)
	}
	if removed, _, err := d.Prune(t.Context(), 2, noneForeign); len(removed) > 0 || err != nil {
		t.Errorf("removed %v, %v", removed, err)
	}
}
